# For clients. It has only the pods that are ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "warren.metadata" . | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "warren.selector" . | nindent 4 }}
  ports:
    {{- range $name, $port := include "warren.clientPorts" . | fromYaml }}
    - {name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }}}
    {{- end }}
---
# For the nodes and for Prometheus. It has all pods, because no pod is ready before it has found the others.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "warren.headlessService" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "warren.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "warren.selector" . | nindent 4 }}
  ports:
    - {name: nodes, port: 25672, targetPort: nodes}
    - {name: prometheus, port: 15692, targetPort: prometheus}
