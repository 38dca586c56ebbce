{{/* The name of all objects. A StatefulSet's name has at most 52 characters, because a label adds a hash to it. */}}
{{- define "warren.name" -}}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) (contains .Chart.Name .Release.Name) -}}
{{- $name | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- define "warren.headlessService" -}}
{{ include "warren.name" . }}-nodes
{{- end }}

{{- define "warren.secret" -}}
{{ .Values.auth.existingSecret | default (include "warren.name" .) }}
{{- end }}

{{- define "warren.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "warren.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "warren.backupSelector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}-backup
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "warren.labels" -}}
{{ include "warren.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "warren.metadata" -}}
name: {{ include "warren.name" . }}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "warren.labels" . | nindent 2 }}
{{- end }}

{{/* The ports of the protocols that values can enable, by the key of the value. */}}
{{- define "warren.optionalPorts" -}}
{{- if .Values.tls.secretName -}}
mqtt: {name: mqtts, port: 8883, setting: mqtt.listeners.ssl.default}
stomp: {name: stomps, port: 61614, setting: stomp.listeners.ssl.default}
kafka: {name: kafka-tls, port: 9093, setting: kafka.listeners.ssl.default}
rocketmq: {name: rocketmq-tls, port: 9876, setting: rocketmq.listeners.ssl.default}
webMqtt: {name: web-mqtt-tls, port: 15676, setting: web_mqtt.ssl.port}
webStomp: {name: web-stomp-tls, port: 15679, setting: web_stomp.ssl.port}
webAmqp: {name: web-amqp-tls, port: 15677, setting: web_amqp.ssl.port}
{{- else -}}
mqtt: {name: mqtt, port: 1883, setting: mqtt.listeners.tcp.default}
stomp: {name: stomp, port: 61613, setting: stomp.listeners.tcp.default}
kafka: {name: kafka, port: 9092, setting: kafka.listeners.tcp.default}
rocketmq: {name: rocketmq, port: 9876, setting: rocketmq.listeners.tcp.default}
webMqtt: {name: web-mqtt, port: 15675, setting: web_mqtt.tcp.port}
webStomp: {name: web-stomp, port: 15674, setting: web_stomp.tcp.port}
webAmqp: {name: web-amqp, port: 15678, setting: web_amqp.tcp.port}
{{- end -}}
{{- end }}

{{/* The ports for clients, by name. */}}
{{- define "warren.clientPorts" -}}
{{- if .Values.tls.secretName -}}
amqps: 5671
stream-tls: 5551
management-tls: 15671
{{- else -}}
amqp: 5672
stream: 5552
management: 15672
{{- end }}
{{- range $key, $p := include "warren.optionalPorts" . | fromYaml }}
{{- if get ($.Values.protocols | default dict) $key }}
{{ $p.name }}: {{ $p.port }}
{{- end }}
{{- end }}
{{- end }}

{{/* The settings whose change restarts the pods. */}}
{{- define "warren.settings" -}}
log.console = true
warren.health.port = 15673
cluster_name = {{ include "warren.name" . }}.{{ .Release.Namespace }}
cluster_formation.peer_discovery_backend = k8s
cluster_formation.k8s.host = kubernetes.default.svc
cluster_formation.k8s.service_name = {{ include "warren.headlessService" . }}
{{- if .Values.tls.secretName }}
ssl_options.certfile = /etc/rabbitmq/tls/tls.crt
ssl_options.keyfile = /etc/rabbitmq/tls/tls.key
listeners.tcp = none
listeners.ssl.default = 5671
stream.listeners.tcp = none
stream.listeners.ssl.default = 5551
management.ssl.port = 15671
{{- end }}
{{- range $key, $p := include "warren.optionalPorts" . | fromYaml }}
{{- if get ($.Values.protocols | default dict) $key }}
{{ $p.setting }} = {{ $p.port }}
{{- end }}
{{- end }}
{{ .Values.config }}
{{- end }}

{{/* What both containers of the backup job have in common. */}}
{{- define "warren.backupContainer" -}}
command: [mqctl]
image: {{ include "warren.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
env:
  {{- if .Values.tls.secretName }}
  - {name: MQCTL_URL, value: "https://{{ include "warren.name" . }}:15671"}
  # mqctl trusts these certificates in addition to the public authorities.
  - {name: SSL_CERT_DIR, value: /etc/backup/tls}
  {{- else }}
  - {name: MQCTL_URL, value: "http://{{ include "warren.name" . }}:15672"}
  {{- end }}
  - {name: MQCTL_USERNAME, value: warren-backup}
  - name: MQCTL_PASSWORD
    valueFrom: {secretKeyRef: {name: {{ include "warren.secret" . | quote }}, key: backup-password}}
  {{- if .Values.backup.keySecretName }}
  - {name: MQCTL_BACKUP_KEY_FILE, value: /etc/backup/key/key.txt}
  {{- end }}
{{- with .Values.backup.s3.secretName }}
envFrom:
  - secretRef: {name: {{ quote . }}}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- with .Values.backup.resources }}
resources:
  {{- toYaml . | nindent 2 }}
{{- end }}
volumeMounts:
  - {name: tmp, mountPath: /tmp}
  {{- if .Values.backup.existingClaim }}
  - {name: backup, mountPath: /backup}
  {{- end }}
  {{- if .Values.backup.keySecretName }}
  - {name: key, mountPath: /etc/backup/key, readOnly: true}
  {{- end }}
  {{- if .Values.tls.secretName }}
  - {name: tls, mountPath: /etc/backup/tls, readOnly: true}
  {{- end }}
{{- end }}
