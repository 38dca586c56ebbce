# For `promtool test rules`. The time begins at 0, and a series has a sample for each minute.
rule_files: [../alerts.yml]
evaluation_interval: 1m
tests:
  - name: an alert names its subject once, however many nodes report it, and a cause hides its symptom
    interval: 1m
    input_series:
      - series: warren_doctor_findings{job="warren",instance="a",check="backlog_grows",vhost="/",queue="slow"}
        values: 1x20
      - series: warren_doctor_findings{job="warren",instance="b",check="backlog_grows",vhost="/",queue="slow"}
        values: 1x20
      - series: warren_doctor_findings{job="warren",instance="a",check="backlog_grows",vhost="/",queue="stuck"}
        values: 1x20
      - series: warren_doctor_findings{job="warren",instance="b",check="stuck_consumer",vhost="/",queue="stuck"}
        values: 1x20
    alert_rule_test:
      - {eval_time: 14m, alertname: WarrenBacklogGrows}
      - eval_time: 20m
        alertname: WarrenBacklogGrows
        exp_alerts:
          - exp_labels: {job: warren, severity: warning, check: backlog_grows, vhost: /, queue: slow}
            exp_annotations: {summary: "The consumers of slow in / do not keep up: run mqctl doctor"}
