{{- /* After `helm upgrade --reuse-values` the values may be those of a chart without the key backup. */}}
{{- if (.Values.backup).enabled }}
{{- $backup := .Values.backup }}
{{- if eq (empty $backup.existingClaim) (empty $backup.s3.url) }}
{{- fail "backup.enabled needs either backup.existingClaim or backup.s3.url" }}
{{- end }}
{{- /* A folder inside the volume, because the volume's root belongs to another user and may have lost+found. */}}
{{- $destination := $backup.s3.url | default (printf "/backup/%s" (include "warren.name" .)) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  # The name of a CronJob has at most 52 characters.
  name: {{ include "warren.name" . | trunc 45 | trimSuffix "-" }}-backup
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "warren.labels" . | nindent 4 }}
    app.kubernetes.io/component: backup
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      # A job that hangs would prevent all later jobs.
      activeDeadlineSeconds: {{ int $backup.timeoutSeconds }}
      template:
        metadata:
          # Not the labels of the nodes: the services, the disruption budget and the anti-affinity select those.
          labels:
            {{- include "warren.backupSelector" . | nindent 12 }}
          {{- with $backup.podAnnotations }}
          annotations:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          {{- with .Values.podSecurityContext }}
          securityContext:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- range $key := list "nodeSelector" "tolerations" }}
          {{- with index $.Values $key }}
          {{- dict $key . | toYaml | nindent 10 }}
          {{- end }}
          {{- end }}
          {{- with .Values.image.pullSecrets }}
          imagePullSecrets:
            {{- range . }}
            - name: {{ quote . }}
            {{- end }}
          {{- end }}
          # The second container starts only if the first succeeds. So an incomplete backup removes no older backup.
          initContainers:
            - name: backup
              {{- $args := list "backup" $destination }}
              {{- with $backup.maxRate }}
              {{- $args = concat $args (list "--max-rate" .) }}
              {{- end }}
              args: {{ concat $args $backup.extraArgs | toJson }}
              {{- include "warren.backupContainer" . | nindent 14 }}
          containers:
            - name: forget
              args: {{ list "forget_backups" $destination "--keep-last" (int $backup.keepLast | toString) | toJson }}
              {{- include "warren.backupContainer" . | nindent 14 }}
          volumes:
            - name: tmp
              emptyDir: {}
            {{- with $backup.existingClaim }}
            - name: backup
              persistentVolumeClaim: {claimName: {{ quote . }}}
            {{- end }}
            {{- with $backup.keySecretName }}
            - name: key
              secret:
                secretName: {{ quote . }}
                items: [{key: key.txt, path: key.txt}]
            {{- end }}
            {{- with .Values.tls.secretName }}
            # The certificates without the private key. Optional, because not every such Secret has ca.crt.
            - name: tls
              secret:
                secretName: {{ quote . }}
                optional: true
                items: [{key: ca.crt, path: ca.crt}, {key: tls.crt, path: tls.crt}]
            {{- end }}
{{- end }}
