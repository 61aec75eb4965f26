{{- $account := .Values.serviceAccount | default dict }}
{{- if $account.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "klamm.serviceAccount" . | quote }}
  labels: {{- include "klamm.labels" . | nindent 4 }}
  annotations: {{ toJson ($account.annotations | default dict) }}
automountServiceAccountToken: false
{{- end }}
