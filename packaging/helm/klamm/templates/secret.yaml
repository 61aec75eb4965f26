{{- if not .Values.existingSecret }}
{{- $name := include "klamm.name" . }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace $name }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "klamm.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, and their nodes need this secret.
    helm.sh/resource-policy: keep
# A tool that cannot look up the existing secret fails, instead of splitting the cluster with a new one.
immutable: true
data:
  {{- if $existing }}
  {{- toYaml $existing.data | nindent 2 }}
  {{- else }}
  cluster-secret: {{ randAlphaNum 48 | b64enc }}
  admin-password: {{ randAlphaNum 24 | b64enc }}
  {{- end }}
{{- end }}
