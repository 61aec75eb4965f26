{{/* The arguments for .Values.config. */}}
{{- define "klamm.configArguments" -}}
{{- range $key, $value := .Values.config }}
{{- /* toJson writes large numbers without an exponent. */}}
- {{ printf "--set=%s=%s" $key (ternary $value (toJson $value) (kindIs "string" $value)) | quote }}
{{- end }}
{{- end -}}

{{/* What the node and the restore before it have in common. */}}
{{- define "klamm.container" -}}
image: {{ .Values.image | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
env:
  - name: POD_NAME
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  - name: POD_INDEX
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
  - name: HOST_IP
    valueFrom: {fieldRef: {fieldPath: status.hostIP}}
  {{- with .Values.rackLabel }}
  - name: KLAMM_BROKER_RACK
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ . }}']"}}
  {{- end }}
  {{- /* As variables, so that the commands of `kubectl exec` know them, too. */}}
  {{- range $key, $value := include "klamm.keys" . | fromYaml }}
  - name: KLAMM_{{ $key | replace "." "_" | upper }}
    value: {{ $value | quote }}
  {{- end }}
  - name: KLAMM_CLUSTER_SECRET
    valueFrom: {secretKeyRef: {name: {{ include "klamm.secret" . }}, key: cluster-secret}}
  - name: KLAMM_CLUSTER_PREVIOUS_SECRET
    valueFrom: {secretKeyRef: {name: {{ include "klamm.secret" . }}, key: previous-cluster-secret, optional: true}}
  {{- if .Values.security.enabled }}
  - name: KLAMM_USER
    value: admin
  - name: KLAMM_PASSWORD
    valueFrom: {secretKeyRef: {name: {{ include "klamm.secret" . }}, key: admin-password}}
  - name: KLAMM_ADD_SCRAM
    value: "[name=admin,password=${env:KLAMM_PASSWORD}]"
  {{- end }}
  {{- with .Values.env }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
resources: {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
volumeMounts:
  - {name: data, mountPath: /var/lib/klamm}
  {{- if .Values.security.enabled }}
  - {name: tls, mountPath: /etc/klamm/tls, readOnly: true}
  {{- end }}
  {{- if and .Values.external.enabled (eq .Values.external.type "NodePort") }}
  - {name: ports, mountPath: /etc/klamm/ports, readOnly: true}
  {{- end }}
  {{- with .Values.volumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end -}}
