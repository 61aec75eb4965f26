{{/* Short enough for the labels and the service names that are derived from it. */}}
{{- define "klamm.name" -}}
{{- ternary .Release.Name (printf "%s-klamm" .Release.Name) (contains "klamm" .Release.Name) | trunc 48 | trimSuffix "-" -}}
{{- end -}}

{{- define "klamm.labels" -}}
app.kubernetes.io/name: klamm
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* The domain of the pods. It has no cluster domain, which the search path of each pod adds. */}}
{{- define "klamm.domain" -}}
{{ include "klamm.name" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end -}}

{{- define "klamm.secret" -}}
{{ .Values.existingSecret | default (include "klamm.name" .) }}
{{- end -}}

{{/* Empty for the default account of the namespace. */}}
{{- define "klamm.serviceAccount" -}}
{{- $account := .Values.serviceAccount | default dict -}}
{{- if $account.name -}}
{{ $account.name }}
{{- else if $account.create -}}
{{ include "klamm.name" . }}
{{- end -}}
{{- end -}}

{{/* The keys that the chart sets, as YAML. */}}
{{- define "klamm.keys" -}}
{{- $external := .Values.external -}}
{{- $protocol := ternary "SASL_SSL" "PLAINTEXT" .Values.security.enabled -}}
{{- $port := ternary "${directory:/etc/klamm/ports:$(POD_NAME)}" "9094" (eq $external.type "NodePort") -}}
{{- /* At most three, so that adding nodes restarts none. */ -}}
{{- $seeds := list -}}
{{- range until (min .Values.replicas 3 | int) -}}
{{- $seeds = append $seeds (printf "%s-%d.%s:9092" (include "klamm.name" $) . (include "klamm.domain" $)) -}}
{{- end -}}
node.id: $(POD_INDEX)
controller.quorum.bootstrap.servers: {{ join "," $seeds }}
# The top of a volume belongs to root, and may have lost+found.
log.dirs: /var/lib/klamm/data
http.listener: 0.0.0.0:8080
listeners: INTERNAL://:9092{{ if $external.enabled }},EXTERNAL://:9094{{ end }}
advertised.listeners: INTERNAL://$(POD_NAME).{{ include "klamm.domain" . }}:9092{{ if $external.enabled }},EXTERNAL://{{ $external.host }}:{{ $port }}{{ end }}
listener.security.protocol.map: INTERNAL:{{ $protocol }},EXTERNAL:{{ $protocol }}
inter.broker.listener.name: INTERNAL
{{- if .Values.security.enabled }}
ssl.keystore.location: /etc/klamm/tls
authorizer.class.name: StandardAuthorizer
{{- end }}
{{- end -}}

{{/* Rejects values that would give an open or unreachable cluster. */}}
{{- define "klamm.check" -}}
{{- $external := .Values.external -}}
{{- if ne .Values.security.enabled (not (empty .Values.security.tlsSecret)) -}}
{{- fail "set both security.enabled and security.tlsSecret, or neither" -}}
{{- end -}}
{{- if and $external.enabled (not .Values.security.enabled) (not $external.allowOpen) -}}
{{- fail "external.enabled would let in every client that reaches the port; set security.enabled, or external.allowOpen" -}}
{{- end -}}
{{- if and $external.enabled (eq $external.type "LoadBalancer") (not (contains "$(POD_" $external.host)) -}}
{{- fail "each load balancer needs its own name; set external.host, for example to $(POD_NAME).kafka.example.org" -}}
{{- end -}}
{{- $account := .Values.serviceAccount | default dict -}}
{{- if and $account.annotations (not $account.create) -}}
{{- fail "serviceAccount.annotations needs serviceAccount.create; annotate an existing account yourself" -}}
{{- end -}}
{{- if (.Values.restore | default dict).enabled -}}
{{- if not (get .Values.config "remote.log.storage.url") -}}
{{- fail "restore.enabled needs remote.log.storage.url in config" -}}
{{- end -}}
{{- /* Each pod with an empty volume would restore a cluster of its own. */ -}}
{{- if ne (int .Values.replicas) 1 -}}
{{- fail "a restore creates one node; set replicas=1, and raise it after the restore, together with restore.enabled=false" -}}
{{- end -}}
{{- end -}}
{{- range $key, $_ := include "klamm.keys" . | fromYaml -}}
{{- if hasKey $.Values.config $key -}}
{{- fail (printf "the chart sets %s; remove it from config" $key) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
Rejects an update that would stop a ready pod while another one is down. Kubernetes replaces pods from
the highest number downwards, and waits only for those that it has replaced.
*/}}
{{- define "klamm.checkPods" -}}
{{- $name := include "klamm.name" . -}}
{{- $ready := dict -}}
{{- $highest := 0 -}}
{{- range $pod := (lookup "v1" "Pod" .Release.Namespace "").items -}}
  {{- $isOurs := regexMatch (printf "^%s-[0-9]+$" (regexQuoteMeta $name)) $pod.metadata.name -}}
  {{- if and $isOurs (not $pod.metadata.deletionTimestamp) -}}
    {{- range dig "status" "conditions" list $pod -}}
      {{- if and (eq .type "Ready") (eq .status "True") -}}
        {{- $_ := set $ready $pod.metadata.name true -}}
        {{- $highest = splitList "-" $pod.metadata.name | last | atoi | max $highest -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- range $index := until (int $highest) -}}
  {{- $pod := printf "%s-%d" $name $index -}}
  {{- if not (hasKey $ready $pod) -}}
    {{- fail (printf "pod %s is not ready, and an update would stop pod %s-%d, too; wait until it is ready. If it needs this update, add --set updateStrategy=OnDelete (with Helm 4 also --server-side=false), and then delete only that pod" $pod $name $highest) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
