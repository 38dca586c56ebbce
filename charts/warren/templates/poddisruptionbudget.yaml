apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "warren.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "warren.selector" . | nindent 6 }}
