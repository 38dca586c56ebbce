{{- /* After `helm upgrade --reuse-values` the values may be those of a chart without the key networkPolicy. */}}
{{- if (.Values.networkPolicy).enabled }}
{{- $policy := .Values.networkPolicy }}
# The port for probes needs no rule: a pod always accepts connections from its own machine.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "warren.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "warren.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 25672, protocol: TCP}, {port: 25672, protocol: UDP}]
      from:
        - podSelector:
            matchLabels:
              {{- include "warren.selector" . | nindent 14 }}
    - ports:
        {{- range include "warren.clientPorts" . | fromYaml }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
        {{- range $policy.extraPorts }}
        - {port: {{ int . }}, protocol: TCP}
        {{- end }}
      {{- with $policy.clients }}
      from: {{ toJson . }}
      {{- end }}
    - ports: [{port: 15692, protocol: TCP}]
      {{- with $policy.metrics }}
      from: {{ toJson . }}
      {{- end }}
    {{- if (.Values.backup).enabled }}
    - ports: [{port: {{ ternary 15672 15671 (empty .Values.tls.secretName) }}, protocol: TCP}]
      from:
        - podSelector:
            matchLabels:
              {{- include "warren.backupSelector" . | nindent 14 }}
    {{- end }}
{{- end }}
