{{- if not .Values.auth.existingSecret }}
{{- /* The volumes remember the first user, and running nodes know only their cookie. So existing values stay. */}}
{{- $existing := (lookup "v1" "Secret" .Release.Namespace (include "warren.secret" .)).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "warren.metadata" . | nindent 2 }}
  annotations:
    # The volumes outlive the release, so their password must too.
    helm.sh/resource-policy: keep
data:
  username: {{ $existing.username | default (b64enc .Values.auth.username) | quote }}
  password: {{ $existing.password | default (randAlphaNum 32 | b64enc) | quote }}
  backup-password: {{ index $existing "backup-password" | default (randAlphaNum 32 | b64enc) | quote }}
  cookie: {{ $existing.cookie | default (randAlphaNum 64 | b64enc) | quote }}
{{- end }}
