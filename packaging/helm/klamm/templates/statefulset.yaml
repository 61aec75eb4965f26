{{- include "klamm.check" . -}}
{{- /* --reuse-values lacks this value after an earlier version of the chart. */ -}}
{{- $strategy := .Values.updateStrategy | default "RollingUpdate" -}}
{{- if eq $strategy "RollingUpdate" -}}
{{- include "klamm.checkPods" . -}}
{{- end -}}
{{- $restore := .Values.restore | default dict -}}
{{- $name := include "klamm.name" . -}}
{{- $hasNodePorts := and .Values.external.enabled (eq .Values.external.type "NodePort") -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "klamm.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No node is ready before a majority runs. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ $strategy }}
    {{- if eq $strategy "OnDelete" }}
    # Removes the default that Kubernetes has added, and that it rejects with this type.
    rollingUpdate: null
    {{- end }}
  # Time for clients to find the restarted node before the next one stops.
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "klamm.labels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "klamm.labels" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        {{- if $hasNodePorts }}
        # Restarts the pods when their ports change.
        klamm/first-node-port: {{ .Values.external.firstNodePort | quote }}
        {{- end }}
        {{- range $key, $value := .Values.podAnnotations }}
        {{ $key | quote }}: {{ $value | quote }}
        {{- end }}
    spec:
      {{- with include "klamm.serviceAccount" . }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      # klamm does not use the API of Kubernetes. The token for a role is mounted separately.
      automountServiceAccountToken: false
      # A service whose name begins with klamm or kafka would set variables that look like keys.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 120
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- else }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "klamm.labels" . | nindent 20 }}
      {{- end }}
      {{- with .Values.rackLabel }}
      topologySpreadConstraints:
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "klamm.labels" $ | nindent 14 }}
      {{- end }}
      {{- if $restore.enabled }}
      initContainers:
        - name: restore
          {{- include "klamm.container" . | nindent 10 }}
          args:
            - backup
            - restore
            - {{ printf "--from-bucket=%s" (get .Values.config "remote.log.storage.url") | quote }}
            - --data=$(KLAMM_LOG_DIRS)
            # This container runs at each start of the pod.
            - --if-empty
            {{- range $restore.options }}
            - {{ . | quote }}
            {{- end }}
            {{- include "klamm.configArguments" . | trim | nindent 12 }}
      {{- end }}
      containers:
        - name: klamm
          {{- include "klamm.container" . | nindent 10 }}
          args:
            - serve
            {{- if and .Values.security.enabled (not (hasKey .Values.config "super.users")) }}
            - --set=super.users=User:admin
            {{- end }}
            {{- include "klamm.configArguments" . | trim | nindent 12 }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: http, containerPort: 8080}
            {{- if .Values.external.enabled }}
            - {name: external, containerPort: 9094}
            {{- end }}
          # /healthz answers while the node recovers its logs or waits for other nodes.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /in-sync, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 3
      volumes:
        {{- if .Values.security.enabled }}
        - name: tls
          secret: {secretName: {{ .Values.security.tlsSecret | quote }}}
        {{- end }}
        {{- if $hasNodePorts }}
        - name: ports
          configMap: {name: {{ $name }}-ports}
        {{- end }}
        {{- with .Values.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size | quote }}
