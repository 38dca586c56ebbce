# The modules that use the management API, or AMQP: they set things up, find them set up, are refused, take them away.
- name: set up
  hosts: localhost
  gather_facts: false
  tasks: &present
    - name: vhost
      community.rabbitmq.rabbitmq_vhost: &vhost
        login_host: 127.0.0.1
        login_port: "{{ api_port }}"
        login_user: guest
        login_password: guest
        name: a/b
        tracing: true
    - name: user
      community.rabbitmq.rabbitmq_user: &user
        login_host: 127.0.0.1
        login_port: "{{ api_port }}"
        login_user: guest
        login_password: guest
        user: ann
        password: secret
        tags: management
        permissions: [{vhost: a/b, configure_priv: .*, write_priv: .*, read_priv: .*}]
        topic_permissions: [{vhost: a/b, exchange: amq.topic, write_priv: .*, read_priv: .*}]
    - name: policy
      community.rabbitmq.rabbitmq_policy: &policy
        login_host: 127.0.0.1
        login_port: "{{ api_port }}"
        login_user: guest
        login_password: guest
        name: ttl
        pattern: .*
        apply_to: classic_queues
        tags: {message-ttl: 60000}
    - name: exchange
      community.rabbitmq.rabbitmq_exchange: &exchange
        login_host: 127.0.0.1
        login_port: "{{ api_port }}"
        name: events
        type: topic
        arguments: {alternate-exchange: amq.fanout}
    - name: queue
      community.rabbitmq.rabbitmq_queue: &queue
        login_host: 127.0.0.1
        login_port: "{{ api_port }}"
        name: orders
        message_ttl: 60000
        max_priority: 5
        dead_letter_exchange: events
    - name: binding
      community.rabbitmq.rabbitmq_binding: &binding
        login_host: 127.0.0.1
        login_port: "{{ api_port }}"
        name: events
        destination: orders
        type: queue
        routing_key: "order.#"
        arguments: {kind: order}
    - name: message
      community.rabbitmq.rabbitmq_publish: &publish
        url: "amqp://guest:guest@127.0.0.1:{{ amqp_port }}/%2F"
        exchange: events
        routing_key: order.new
        body: hello
        headers: {n: 1}

- name: again
  hosts: localhost
  gather_facts: false
  tasks: *present

- name: wrong
  hosts: localhost
  gather_facts: false
  ignore_errors: true
  tasks:
    - name: vhost with the wrong password
      community.rabbitmq.rabbitmq_vhost: {<<: *vhost, login_password: not-guest}
    - name: user with permissions in a vhost that is not there
      community.rabbitmq.rabbitmq_user:
        <<: *user
        permissions: [{vhost: nowhere, configure_priv: "", write_priv: "", read_priv: ""}]
    - name: policy with an unknown key
      community.rabbitmq.rabbitmq_policy: {<<: *policy, tags: {max-size: 1}}
    - name: exchange with a wrong argument
      community.rabbitmq.rabbitmq_exchange: {<<: *exchange, name: wrong, arguments: {alternate-exchange: 1}}
    - name: queue with a wrong argument
      community.rabbitmq.rabbitmq_queue: {<<: *queue, name: wrong, max_length: -1}
    - name: binding to a queue that is not there
      community.rabbitmq.rabbitmq_binding: {<<: *binding, destination: nowhere}
    - name: message with the wrong password
      community.rabbitmq.rabbitmq_publish: {<<: *publish, url: "amqp://guest:wrong@127.0.0.1:{{ amqp_port }}/%2F"}

- name: take away
  hosts: localhost
  gather_facts: false
  tasks:
    - name: binding
      community.rabbitmq.rabbitmq_binding: {<<: *binding, state: absent}
    - name: queue
      community.rabbitmq.rabbitmq_queue: {<<: *queue, state: absent}
    - name: exchange
      community.rabbitmq.rabbitmq_exchange: {<<: *exchange, state: absent}
    - name: policy
      community.rabbitmq.rabbitmq_policy: {<<: *policy, state: absent}
    - name: user
      community.rabbitmq.rabbitmq_user: {<<: *user, state: absent}
    - name: vhost
      community.rabbitmq.rabbitmq_vhost: {<<: *vhost, state: absent}
