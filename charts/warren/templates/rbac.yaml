apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "warren.metadata" . | nindent 2 }}
---
# A node finds the other nodes in the endpoints of the headless service.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "warren.metadata" . | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [endpoints]
    resourceNames: [{{ include "warren.headlessService" . }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "warren.metadata" . | nindent 2 }}
subjects:
  - kind: ServiceAccount
    name: {{ include "warren.name" . }}
    namespace: {{ .Release.Namespace | quote }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "warren.name" . }}
