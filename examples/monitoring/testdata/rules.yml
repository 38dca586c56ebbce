# For `promtool test rules`. The time begins at 0, and a series has a sample for each hour.
rule_files: [../alerts.yml]
evaluation_interval: 1h
tests:
  - name: backups end in the hours 1 and 30, and two nodes report them
    interval: 1h
    input_series:
      - series: warren_backup_last_success_seconds{job="warren",instance="a"}
        values: _ 3600x28 108000
      - series: warren_backup_last_success_seconds{job="warren",instance="b"}
        values: _ 3600x28 108000
    alert_rule_test:
      - {eval_time: 0h, alertname: WarrenBackupOld}
      - {eval_time: 27h, alertname: WarrenBackupOld}
      - eval_time: 28h
        alertname: WarrenBackupOld
        exp_alerts:
          - exp_labels: {job: warren, severity: warning}
            exp_annotations: {summary: The last complete backup ended 1d 3h 0m 0s ago}
      - {eval_time: 30h, alertname: WarrenBackupOld}
