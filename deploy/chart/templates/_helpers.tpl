{{/* The name of the StatefulSet, and the start of all other names. */}}
{{- define "aether.name" -}}
{{- if contains "aether" .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-aether{{ end }}
{{- end }}

{{- define "aether.replicas" -}}
{{ .Values.replicas | default .Values.founders | int }}
{{- end }}

{{/*
Kubernetes refuses to change a selector, so the number of founders is fixed even where the chart's
own checks can't see the cluster. Volume claims get these labels too, and outlive the release.
*/}}
{{- define "aether.selector" -}}
app.kubernetes.io/name: aether
app.kubernetes.io/instance: {{ .Release.Name | quote }}
aether/founders: {{ .Values.founders | int | quote }}
{{- end }}

{{- define "aether.labels" -}}
app.kubernetes.io/name: aether
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* What the restricted profile asks of a pod, and of a container. */}}
{{- define "aether.podSecurity" -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "aether.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}

{{/* Where pods may run, and how they pull images. */}}
{{- define "aether.placement" -}}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The config file. JSON's strings, numbers and lists are TOML too, and toToml writes 1 as 1.0. */}}
{{- define "aether.config" -}}
{{- $name := include "aether.name" . }}
{{- $network := dict "mdns" false "listen" (list "/ip4/0.0.0.0/udp/4001/quic-v1" "/ip4/0.0.0.0/tcp/4001") }}
{{- /* A node with seeds isn't ready while it is alone. */}}
{{- if gt (int .Values.founders) 1 }}
{{- $peers := printf "%s-peers.%s.svc.%s" $name .Release.Namespace .Values.clusterDomain }}
{{- $_ := set $network "seeds" (list (printf "/dns4/%s/tcp/4001" $peers) (printf "/dns4/%s/udp/4001/quic-v1" $peers)) }}
{{- end }}
{{- $settings := dict "preset" "lan" "mesh" $name "network" $network "metrics" (dict "listen" "0.0.0.0:7090") }}
{{- /* The site serves on until the proxies have heard that its pod is stopping. */}}
{{- if dig "cdn" "listen" "" .Values.settings }}
{{- $_ := set $settings "edge" (dict "linger" "6s") }}
{{- end }}
{{- $settings = mergeOverwrite $settings (deepCopy .Values.settings) }}
{{- range $key, $value := $settings }}
{{- if not (kindIs "map" $value) }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- range $section, $keys := $settings }}
{{- if kindIs "map" $keys }}

[{{ $section }}]
{{- range $key, $value := $keys }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* The ports of the listeners that aren't on loopback, as a map from their names. */}}
{{- define "aether.ports" -}}
{{- $listeners := dict "api" "api.listen" "etcd" "kv.etcd" "nats" "nats.listen" "faktory" "queue.faktory" "beanstalkd" "queue.beanstalkd" "evm" "evm.listen" "app" "apps.listen" "site" "cdn.listen" "redirect" "cdn.redirect" }}
{{- range $name, $setting := $listeners }}
{{- $path := splitList "." $setting }}
{{- $addresses := dig (first $path) (last $path) list $.Values.settings }}
{{- range $index, $address := kindIs "slice" $addresses | ternary $addresses (list $addresses) }}
{{- if not (regexMatch `:[1-9][0-9]*$` (toString $address)) }}
{{- fail (printf "settings.%s is %v: give an address with a port, such as 0.0.0.0:8080" $setting $address) }}
{{- end }}
{{- if not (regexMatch `(^|=)(127\.|localhost:|\[::1\])` $address) }}
{{ $name }}{{ if $index }}-{{ $index }}{{ end }}: {{ splitList ":" $address | last }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* What all founders must list before it is founded, separated by spaces. */}}
{{- define "aether.founded" -}}
{{- $cluster := .Values.settings.cluster | default dict }}
{{- $founded := ternary (list "broker") list (eq (get $cluster "broker" | toString) "true") }}
{{- range $kind := list "stores" "sharded_maps" "groups" "ledgers" "chains" }}
{{- range get $cluster $kind | default list }}
{{- $founded = append $founded (printf "%s/%s" $kind .) }}
{{- end }}
{{- end }}
{{- join " " $founded }}
{{- end }}
