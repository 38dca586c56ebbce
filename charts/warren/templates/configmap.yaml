apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "warren.metadata" . | nindent 2 }}
data:
  # The size has a file of its own, so that scaling does not restart the other pods.
  10-size.conf: |
    cluster_formation.target_cluster_size_hint = {{ .Values.replicas }}
  20-settings.conf: |
    {{- include "warren.settings" . | trim | nindent 4 }}
