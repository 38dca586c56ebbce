# A Prometheus that watches Warren: `prometheus --config.file=prometheus.yml`.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  # Totals of each node: cheap however many queues there are.
  - job_name: warren
    static_configs:
      - targets: ["localhost:15692"]

  # Each queue and group: what the alerts on queues and streams and the lower half of the dashboard need.
  - job_name: warren-queues
    metrics_path: /metrics/detailed
    params:
      family:
        - queue_coarse_metrics
        - queue_consumer_count
        - warren_queue_metrics
        - warren_stream_metrics
        - warren_stream_consumer_metrics
        - warren_group_metrics
        - warren_kafka_group_metrics
    static_configs:
      - targets: ["localhost:15692"]
