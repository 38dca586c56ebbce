# Alerts for Warren. The thresholds are a starting point: adjust them to the broker's workload.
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
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is short of memory: publishers wait"

      - alert: WarrenPublishersBlockedByDisk
        expr: rabbitmq_alarms_free_disk_space_watermark{job="warren"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is short of disk space, or its disk fails: publishers wait"

      - alert: WarrenDiskFails
        expr: warren_disk_fault{job="warren"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its disk"

      - alert: WarrenMessagesLost
        expr: warren_losses{job="warren"} > 0
        labels: {severity: critical}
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
        labels: {severity: warning}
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

      - alert: WarrenMessagesLostUnroutable
        expr: rate(rabbitmq_global_messages_unroutable_dropped_total{job="warren"}[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops messages that no queue is bound for"

      - alert: WarrenFullQueuesDrop
        expr: sum by (instance) (rate(rabbitmq_global_messages_dead_lettered_maxlen_total{job="warren",dead_letter_strategy="disabled"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Full queues of {{ $labels.instance }} drop messages, and have no dead-letter exchange"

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
      - alert: WarrenQueueWithoutConsumer
        expr: rabbitmq_detailed_queue_messages_ready > 0 and rabbitmq_detailed_queue_consumers == 0 unless on (instance, vhost, queue) warren_stream_messages
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} messages wait in {{ $labels.queue }} ({{ $labels.vhost }}), and nobody consumes"

      - alert: WarrenOldMessages
        expr: warren_queue_oldest_message_age_seconds{job="warren-queues"} > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A message has been waiting in {{ $labels.queue }} ({{ $labels.vhost }}) for {{ $value | humanizeDuration }}"

      - alert: WarrenQueueGrows
        expr: deriv(rabbitmq_detailed_queue_messages[30m]) * 3600 > 10000 unless on (instance, vhost, queue) warren_stream_messages
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.queue }} ({{ $labels.vhost }}) grows by {{ $value | humanize }} messages an hour"

  - name: warren-streams
    rules:
      - alert: WarrenStreamConsumerOvertaken
        expr: increase(warren_stream_messages_overtaken_total{job="warren-queues"}[15m]) > 0
        labels: {severity: warning}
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
        labels: {severity: warning}
        annotations:
          summary: "The subscription {{ $labels.queue }} ({{ $labels.vhost }}) missed about {{ $value | humanize }} messages that its stream no longer has"

  - name: warren-transactions
    rules:
      - alert: WarrenTransactionUndecided
        expr: warren_transactions_oldest_age_seconds{job="warren"} > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A transaction in {{ $labels.vhost }} has been undecided for {{ $value | humanizeDuration }}: see mqctl list_transactions"

      - alert: WarrenTransactionsGivenUp
        expr: increase(warren_transactions_given_up_total{job="warren"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "About {{ $value | humanize }} transactions in {{ $labels.vhost }} were given up; their messages were dead-lettered or dropped"
