{{- if .Values.external.enabled }}
{{- $name := include "klamm.name" . }}
{{- $external := .Values.external }}
{{- range $index := until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" $name $index }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}-external
  labels: {{- include "klamm.labels" $ | nindent 4 }}
  annotations: {{ toJson $external.annotations | replace "$(POD_NAME)" $pod }}
spec:
  type: {{ $external.type }}
  # A node can lead partitions before it is ready, and while it stops.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - name: external
      port: 9094
      targetPort: external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort $index }}
      {{- end }}
{{- end }}
{{- if eq $external.type "NodePort" }}
---
# Each pod reads its port here, because the image has no shell to compute it.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-ports
  labels: {{- include "klamm.labels" . | nindent 4 }}
data:
  {{- range $index := until (int .Values.replicas) }}
  {{ $name }}-{{ $index }}: {{ add $external.firstNodePort $index | quote }}
  {{- end }}
{{- end }}
{{- end }}
