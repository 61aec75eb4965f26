{{- include "klamm.check" . -}}
{{- /* --reuse-values lacks this value after an earlier version of the chart. */ -}}
{{- $strategy := .Values.updateStrategy | default "RollingUpdate" -}}
{{- if eq $strategy "RollingUpdate" -}}
{{- include "klamm.checkPods" . -}}
{{- end -}}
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
      labels: {{- include "klamm.labels" . | nindent 8 }}
      annotations:
        {{- if $hasNodePorts }}
        # Restarts the pods when their ports change.
        klamm/first-node-port: {{ .Values.external.firstNodePort | quote }}
        {{- end }}
        {{- range $key, $value := .Values.podAnnotations }}
        {{ $key | quote }}: {{ $value | quote }}
        {{- end }}
    spec:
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
      containers:
        - name: klamm
          image: {{ .Values.image | quote }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          args:
            - serve
            {{- if and .Values.security.enabled (not (hasKey .Values.config "super.users")) }}
            - --set=super.users=User:admin
            {{- end }}
            {{- range $key, $value := .Values.config }}
            {{- /* toJson writes large numbers without an exponent. */}}
            - {{ printf "--set=%s=%s" $key (ternary $value (toJson $value) (kindIs "string" $value)) | quote }}
            {{- end }}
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
            {{- toYaml . | nindent 12 }}
            {{- end }}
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
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/klamm}
            {{- if .Values.security.enabled }}
            - {name: tls, mountPath: /etc/klamm/tls, readOnly: true}
            {{- end }}
            {{- if $hasNodePorts }}
            - {name: ports, mountPath: /etc/klamm/ports, readOnly: true}
            {{- end }}
      volumes:
        {{- if .Values.security.enabled }}
        - name: tls
          secret: {secretName: {{ .Values.security.tlsSecret | quote }}}
        {{- end }}
        {{- if $hasNodePorts }}
        - name: ports
          configMap: {name: {{ $name }}-ports}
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
