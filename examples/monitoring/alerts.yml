# Alerts for Warren. The thresholds are a starting point: adjust them to the broker's workload.
# The label "check" of an alert is the finding of mqctl doctor that explains it.
groups:
  - name: warren
    rules:
      - alert: WarrenDown
        expr: up{job="warren"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"

      - alert: WarrenPublishersBlockedByMemory
        expr: rabbitmq_alarms_memory_used_watermark{job="warren"} > 0
        labels: {severity: critical, check: memory_alarm}
        annotations:
          summary: "{{ $labels.instance }} is short of memory: publishers wait"

      - alert: WarrenPublishersBlockedByDisk
        expr: rabbitmq_alarms_free_disk_space_watermark{job="warren"} > 0
        labels: {severity: critical, check: disk_alarm}
        annotations:
          summary: "{{ $labels.instance }} is short of disk space, or its disk fails: publishers wait"

      - alert: WarrenDiskFails
        expr: warren_disk_fault{job="warren"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its disk"

      - alert: WarrenQueueStopped
        expr: warren_doctor_findings{job="warren",check="queue_stopped"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Damage on {{ $labels.instance }} has stopped a queue: run mqctl doctor"

      - alert: WarrenMessagesLost
        expr: warren_losses{job="warren"} > 0
        labels: {severity: critical, check: messages_lost}
        annotations:
          summary: "{{ $labels.instance }} reports lost messages: see the overview of the web UI"

      - alert: WarrenDiskFillsUp
        expr: predict_linear(rabbitmq_disk_space_available_bytes{job="warren"}[6h], 24 * 3600) < rabbitmq_disk_space_available_limit_bytes{job="warren"}
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will be short of disk space within a day"

      - alert: WarrenMemoryRunsOut
        expr: rabbitmq_process_resident_memory_bytes{job="warren"} / rabbitmq_resident_memory_limit_bytes{job="warren"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory"

      - alert: WarrenFileDescriptorsRunOut
        expr: rabbitmq_process_open_fds{job="warren"} / rabbitmq_process_max_fds{job="warren"} > 0.8
        for: 5m
        labels: {severity: warning, check: file_descriptors}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"

      - alert: WarrenSlowDisk
        expr: histogram_quantile(0.99, rate(warren_disk_sync_seconds_bucket{job="warren"}[5m])) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "One sync in a hundred takes {{ $value | humanizeDuration }} on {{ $labels.instance }}"

      - alert: WarrenSlowConfirms
        expr: histogram_quantile(0.99, rate(warren_confirm_seconds_bucket{job="warren"}[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Publishers wait {{ $value | humanizeDuration }} for one confirm in a hundred on {{ $labels.instance }}"

      - alert: WarrenManyRedeliveries
        expr: sum by (instance) (rate(rabbitmq_global_messages_redelivered_total{job="warren"}[5m])) / sum by (instance) (rate(rabbitmq_global_messages_delivered_total{job="warren",protocol="amqp091"}[5m])) > 0.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Consumers of {{ $labels.instance }} give back {{ $value | humanizePercentage }} of their messages"

      - alert: WarrenConnectionChurn
        expr: rate(rabbitmq_connections_opened_total{job="warren"}[5m]) > 50
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Clients open {{ $value | humanize }} connections a second to {{ $labels.instance }} instead of keeping them"

      - alert: WarrenLoginsRefused
        expr: sum by (instance) (rate(rabbitmq_auth_attempts_failed_total{job="warren"}[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value | humanize }} logins a second"

  # Streams keep their messages, so they are left out of the rules about backlogs.
  - name: warren-queues
    rules:
      - alert: WarrenOldMessages
        expr: warren_queue_oldest_message_age_seconds{job="warren-queues"} > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A message has been waiting in {{ $labels.queue }} ({{ $labels.vhost }}) for {{ $value | humanizeDuration }}"

      - alert: WarrenQueueGrows
        expr: >
          deriv(rabbitmq_detailed_queue_messages[30m]) * 3600 > 10000 unless on (instance, vhost, queue) warren_stream_messages
          unless on (vhost, queue) warren_doctor_findings
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.queue }} ({{ $labels.vhost }}) grows by {{ $value | humanize }} messages an hour"

  - name: warren-streams
    rules:
      - alert: WarrenStreamConsumerOvertaken
        expr: increase(warren_stream_messages_overtaken_total{job="warren-queues"}[15m]) > 0
        labels: {severity: warning, check: messages_skipped}
        annotations:
          summary: "Consumers of {{ $labels.queue }} ({{ $labels.vhost }}) missed about {{ $value | humanize }} messages that retention had removed"

      # The counter above grows when a consumer continues. This rule finds one that does not.
      - alert: WarrenStreamConsumerBehindRetention
        expr: max by (vhost, queue) (warren_stream_consumer_offset_lag{job="warren-queues"}) > max by (vhost, queue) (warren_stream_messages{job="warren-queues"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A consumer of {{ $labels.queue }} ({{ $labels.vhost }}) is {{ $value | humanize }} messages behind, more than the stream retains"

      - alert: WarrenStreamMessagesUnreadable
        expr: increase(warren_stream_messages_skipped_total{job="warren-queues"}[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Consumers of {{ $labels.queue }} ({{ $labels.vhost }}) missed about {{ $value | humanize }} messages that no node can read; the log has their offsets"

      - alert: WarrenSubscriptionSkips
        expr: increase(warren_subscription_messages_skipped_total{job="warren-queues"}[15m]) > 0
        labels: {severity: warning, check: messages_skipped}
        annotations:
          summary: "The subscription {{ $labels.queue }} ({{ $labels.vhost }}) missed about {{ $value | humanize }} messages that its stream no longer has"

  - name: warren-transactions
    rules:
      - alert: WarrenTransactionUndecided
        expr: warren_transactions_oldest_age_seconds{job="warren"} > 600
        for: 5m
        labels: {severity: warning, check: undecided_transactions}
        annotations:
          summary: "A transaction in {{ $labels.vhost }} has been undecided for {{ $value | humanizeDuration }}: see mqctl list_transactions"

      - alert: WarrenKafkaTransactionOpen
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="kafka_transaction_open"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "An open Kafka transaction in {{ $labels.vhost }} holds readers back: see mqctl list_kafka_transactions"

      - alert: WarrenTransactionsGivenUp
        expr: increase(warren_transactions_given_up_total{job="warren"}[15m]) > 0
        labels: {severity: warning, check: transactions_given_up}
        annotations:
          summary: "About {{ $value | humanize }} transactions in {{ $labels.vhost }} were given up; their messages were dead-lettered or dropped"

  # Every node knows the state of the cluster. With several clusters in one job, add their label to each "max by".
  - name: warren-cluster
    rules:
      - alert: WarrenNoQuorum
        expr: warren_cluster_has_quorum{job="warren"} == 0
        for: 30s
        labels: {severity: critical, check: no_majority}
        annotations:
          summary: "{{ $labels.instance }} has no majority: it confirms and delivers nothing"

      - alert: WarrenNodeDown
        expr: max by (job, check) (warren_doctor_findings{job="warren",check="node_down"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Nodes that are down or unreachable: {{ $value }}. Run mqctl doctor for their names"

      - alert: WarrenQueuesDown
        expr: max by (job) (warren_queues{job="warren",state="down"} and on (instance) warren_cluster_has_quorum{job="warren"} > 0) > 0
        for: 1m
        labels: {severity: critical, check: queue_down}
        annotations:
          summary: "Queues without a leader: {{ $value }}. Run mqctl doctor for their names"

      - alert: WarrenQueuesInMinority
        expr: max by (job) (warren_queues{job="warren",state="minority"} and on (instance) warren_cluster_has_quorum{job="warren"} > 0) > 0
        for: 1m
        labels: {severity: critical, check: queue_minority}
        annotations:
          summary: "Queues with too few replicas to confirm: {{ $value }}. Run mqctl doctor for their names"

      - alert: WarrenQueuesUnderReplicated
        expr: max by (job) (warren_queues_under_replicated{job="warren"}) > 0
        for: 10m
        labels: {severity: warning, check: under_replicated}
        annotations:
          summary: "Queues with fewer copies than they should have: {{ $value }}. Run mqctl doctor for their names"

      - alert: WarrenUnmetHAPolicy
        expr: sum by (job, check) (warren_doctor_findings{job="warren",check="unmet_ha_policy"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Queues with fewer copies than a policy asks for: {{ $value }}. Run mqctl doctor for the cause"

      - alert: WarrenNodeInMaintenance
        expr: max by (job, check) (warren_doctor_findings{job="warren",check="maintenance"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A node has been in maintenance mode for an hour: run mqctl doctor"

      - alert: WarrenListenersSuspended
        expr: warren_doctor_findings{job="warren",check="listeners_suspended"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has accepted no new clients for an hour: run mqctl doctor"

      - alert: WarrenSlowNode
        expr: max by (job, check) (warren_doctor_findings{job="warren",check="slow_node"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A node stores messages far more slowly than the others: run mqctl doctor"

      - alert: WarrenClockSkew
        expr: max by (job, check) (warren_doctor_findings{job="warren",check="clock_skew"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of the nodes differ: run mqctl doctor"

  - name: warren-certificates
    rules:
      - alert: WarrenCertificateExpiring
        expr: warren_certificate_expiry_seconds{job="warren"} < 21 * 86400
        labels: {severity: warning, check: certificate_expiring}
        annotations:
          summary: "The certificate of {{ $labels.setting }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"

      - alert: WarrenCertificateExpired
        expr: warren_doctor_findings{job="warren",check="certificate_expired"} > 0
        labels: {severity: critical}
        annotations:
          summary: "A certificate of {{ $labels.instance }} has expired: run mqctl doctor"

  - name: warren-operations
    rules:
      - alert: WarrenBackupOld
        expr: max without (instance) (warren_doctor_findings{job="warren",check="backup_overdue"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "There is no recent backup: run mqctl backup status"

      - alert: WarrenBackupFailed
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="backup_failed"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "A backup has failed: run mqctl backup status"

      - alert: WarrenAccessKeyUnusable
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="access_key_unusable"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Access keys cannot be decrypted, so their clients are refused: run mqctl doctor"

      - alert: WarrenUpgradePending
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="upgrade_pending"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An upgrade is not finalised, so new features are refused: run mqctl upgrade status"

  - name: warren-links
    rules:
      - alert: WarrenLinkDown
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="link_down"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Link {{ $labels.link }} is not running: run mqctl doctor"

      - alert: WarrenLinkBlocked
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="link_blocked"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The destination of link {{ $labels.link }} takes no messages: run mqctl doctor"

      - alert: WarrenLinkBehind
        expr: warren_link_seconds_behind{job="warren"} > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A {{ $labels.kind }} link on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind its source"

  # These rules follow mqctl doctor, with its exemptions: see docs/reference/doctor.md.
  - name: warren-doctor
    rules:
      - alert: WarrenLoginBackendDown
        expr: warren_doctor_findings{job="warren",check="login_backend_down"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach a back end for logins: run mqctl doctor"

      - alert: WarrenConnectionLimit
        expr: warren_doctor_findings{job="warren",check="connection_limit"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses new connections: run mqctl doctor"

      - alert: WarrenBudgetReached
        expr: warren_doctor_findings{job="warren",check="budget_reached"} > 0
        labels: {severity: warning}
        annotations:
          summary: "A memory budget of {{ $labels.instance }} limits a vhost or a user: run mqctl doctor"

      - alert: WarrenVHostNearlyFull
        expr: >
          max by (vhost) (warren_quota_used{job="warren",limit="max-bytes"}
          / (warren_quota_limit{job="warren",limit="max-bytes"} > 0)) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Vhost {{ $labels.vhost }} has used 80 % of its max-bytes"

      - alert: WarrenVHostFull
        expr: max without (instance) (warren_doctor_findings{job="warren",check="vhost_full"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Vhost {{ $labels.vhost }} has reached its max-bytes, and refuses publishes: run mqctl doctor"

      - alert: WarrenQuotaReached
        expr: max without (instance) (warren_doctor_findings{job="warren",check="quota_reached"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "A vhost or a user is at its limit of connections, channels or queues: run mqctl doctor"

      - alert: WarrenPublishersThrottled
        expr: sum by (vhost, user) (rate(warren_quota_throttled_seconds_total{job="warren"}[5m])) > 0.5
        for: 15m
        labels: {severity: warning, check: throttled}
        annotations:
          summary: "Publishers of {{ $labels.user }} in {{ $labels.vhost }} keep waiting for their rate"

      - alert: WarrenDamage
        expr: warren_doctor_findings{job="warren",check="damage"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found damage on its disk: run mqctl doctor"

      - alert: WarrenQuarantine
        expr: warren_doctor_findings{job="warren",check="quarantine"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps messages in quarantine: run mqctl doctor"

      - alert: WarrenStuckConsumer
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="stuck_consumer"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A consumer of {{ $labels.queue }} in {{ $labels.vhost }} does not acknowledge its messages: run mqctl doctor"

      - alert: WarrenClientNotReading
        expr: warren_doctor_findings{job="warren",check="client_not_reading"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A client of {{ $labels.instance }} does not read its socket: run mqctl doctor"

      - alert: WarrenHeldKey
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="held_key"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Messages of {{ $labels.queue }} in {{ $labels.vhost }} wait for a key that stays held: run mqctl doctor"

      - alert: WarrenRedeliveryLoop
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="redelivery_loop"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} in {{ $labels.vhost }} delivers the same messages again and again: run mqctl doctor"

      - alert: WarrenQueueWithoutConsumer
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="no_consumers"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Messages wait in {{ $labels.queue }} in {{ $labels.vhost }}, which has no consumer: run mqctl doctor"

      - alert: WarrenBacklogGrows
        expr: >
          sum without (instance) (warren_doctor_findings{job="warren",check="backlog_grows"}) > 0
          unless on (vhost, queue) warren_doctor_findings{job="warren",check=~"stuck_consumer|held_key|redelivery_loop",queue!=""}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The consumers of {{ $labels.queue }} in {{ $labels.vhost }} do not keep up: run mqctl doctor"

      - alert: WarrenSubscriptionLags
        expr: >
          sum without (instance) (warren_doctor_findings{job="warren",check="subscription_lag"}) > 0
          unless on (vhost, queue) warren_doctor_findings{job="warren",check=~"stuck_consumer|held_key|redelivery_loop",queue!=""}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Subscription {{ $labels.queue }} in {{ $labels.vhost }} falls behind its stream: run mqctl doctor"

      - alert: WarrenStreamConsumerLags
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="stream_lag"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A reader of stream {{ $labels.queue }} in {{ $labels.vhost }} falls behind: run mqctl doctor"

      - alert: WarrenMessagesLostUnroutable
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="unroutable"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Exchange {{ $labels.exchange }} in {{ $labels.vhost }} drops messages that no queue is bound for: run mqctl doctor"

      - alert: WarrenQueuesDrop
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="messages_dropped"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} in {{ $labels.vhost }} drops messages or dead letters: run mqctl doctor"

      - alert: WarrenDeclareMismatch
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="declare_mismatch"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} in {{ $labels.vhost }} refuses a client's declaration: run mqctl doctor"

      - alert: WarrenDeadLettersWait
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="dead_letters_wait"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} in {{ $labels.vhost }} cannot pass on its dead letters: run mqctl doctor"

  - name: warren-clients
    rules:
      - alert: WarrenClientsRefused
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="clients_refused"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.protocol }}{{ with $labels.user }} with user {{ . }}{{ end }} are refused: run mqctl client refused"

      - alert: WarrenRequestsRefused
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="requests_refused"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Requests or messages of user {{ $labels.user }} in {{ $labels.vhost }} are refused: run mqctl client refused"

      - alert: WarrenClientIDConflict
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="client_id_conflict"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Clients with the id {{ $labels.client }} in {{ $labels.vhost }} disconnect each other: run mqctl doctor"

      - alert: WarrenReconnectLoop
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="reconnect_loop"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Clients of user {{ $labels.user }} in {{ $labels.vhost }} keep losing their connections: run mqctl client disconnects"

      - alert: WarrenSessionBacklog
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="session_backlog"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Messages pile up for {{ with $labels.client }}the offline device {{ . }}{{ else }}offline devices{{ end }} in {{ $labels.vhost }}: run mqctl doctor"

      - alert: WarrenPartitionMissing
        expr: max without (instance) (warren_doctor_findings{job="warren",check="partition_missing"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Topic {{ $labels.topic }} in {{ $labels.vhost }} lacks a partition: run mqctl doctor"

      - alert: WarrenKafkaGroupLags
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="kafka_group_lag"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Kafka group {{ $labels.group }} in {{ $labels.vhost }} falls behind: run mqctl doctor"

      - alert: WarrenKafkaGroupAbandoned
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="kafka_group_abandoned"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Kafka group {{ $labels.group }} in {{ $labels.vhost }} has records to read, and no members: run mqctl doctor"

      - alert: WarrenKafkaGroupRebalancing
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="kafka_group_rebalancing"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Kafka group {{ $labels.group }} in {{ $labels.vhost }} keeps rebalancing: run mqctl doctor"

      - alert: WarrenRocketMQGroupLags
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="rocketmq_group_lag"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "RocketMQ group {{ $labels.group }} in {{ $labels.vhost }} falls behind: run mqctl doctor"

      - alert: WarrenRocketMQGroupAbandoned
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="rocketmq_group_abandoned"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "RocketMQ group {{ $labels.group }} in {{ $labels.vhost }} has messages to read, and no members: run mqctl doctor"

      - alert: WarrenRocketMQGroupSubscriptions
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="rocketmq_group_subscriptions"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "RocketMQ group {{ $labels.group }} in {{ $labels.vhost }} has members with different subscriptions: run mqctl doctor"

      - alert: WarrenRocketMQDeadLetters
        expr: sum without (instance) (warren_doctor_findings{job="warren",check="rocketmq_dead_letters"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "RocketMQ group {{ $labels.group }} in {{ $labels.vhost }} has new dead letters that no group reads: run mqctl doctor"
