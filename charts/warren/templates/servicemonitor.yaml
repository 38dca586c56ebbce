{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "warren.metadata" . | nindent 2 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "warren.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  # The jobs have the names that they have in examples/monitoring/prometheus.yml.
  endpoints:
    - port: prometheus
      interval: {{ .Values.serviceMonitor.interval }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: warren}
    {{- if .Values.serviceMonitor.queues }}
    - port: prometheus
      interval: {{ .Values.serviceMonitor.interval }}
      path: /metrics/detailed
      params:
        family:
          - queue_coarse_metrics
          - queue_consumer_count
          - warren_queue_metrics
          - warren_stream_metrics
          - warren_stream_consumer_metrics
          - warren_group_metrics
          - warren_kafka_group_metrics
      relabelings:
        - {action: replace, targetLabel: job, replacement: warren-queues}
    {{- end }}
{{- end }}
