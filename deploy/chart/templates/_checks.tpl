{{/* Refuses values that can't work, or would put data at risk. */}}
{{- define "aether.checkValues" -}}
{{- $founders := int .Values.founders }}
{{- $replicas := include "aether.replicas" . | int }}
{{- $settings := .Values.settings }}
{{- if gt (include "aether.name" . | len) 52 }}
{{- fail (printf "the name %s has more than 52 characters: shorten the release's name" (include "aether.name" .)) }}
{{- end }}
{{- if not (regexMatch "^[a-z][a-z0-9-]*$" .Release.Name) }}
{{- fail (printf "the release's name %s can't name a Service: start with a letter, and use no dots" .Release.Name) }}
{{- end }}
{{- if eq $founders 2 }}
{{- fail "founders is 2, which survives no failure: use 1, or at least 3" }}
{{- end }}
{{- if lt $replicas $founders }}
{{- fail (printf "replicas is %d, but the %d founders can't be scaled away" $replicas $founders) }}
{{- end }}
{{- if and (eq $founders 1) (gt $replicas 1) }}
{{- fail "a single founder can't be scaled up, since it starts over if it loses its volume: install with at least 3 founders" }}
{{- end }}
{{- range list "groups" "ledgers" "chains" }}
{{- if and (dig "cluster" . list $settings) (eq $founders 3) }}
{{- fail (printf "settings.cluster.%s needs at least 4 founders to survive the loss of one" .) }}
{{- end }}
{{- end }}
{{- if and (dig "cluster" "ledgers" list $settings) (not (dig "cluster" "accounts" list $settings)) }}
{{- fail "settings.cluster.ledgers needs settings.cluster.accounts: a ledger never gets more coins than it starts with" }}
{{- end }}
{{- if hasKey $settings "data" }}
{{- fail "settings.data is set by the chart: remove it" }}
{{- end }}
{{- range list "cluster.node" "cluster.members" "cluster.secret" "cluster.secret_file" "network.listen" "metrics.listen" }}
{{- $path := splitList "." . }}
{{- if hasKey (get $settings (first $path) | default dict) (last $path) }}
{{- fail (printf "settings.%s is set by the chart: remove it" .) }}
{{- end }}
{{- end }}
{{- range list "access.invite" "cluster.first_secret" "nats.credentials" "queue.faktory_password" "traces.headers" }}
{{- $path := splitList "." . }}
{{- if dig (first $path) (last $path) "" $settings }}
{{- fail (printf "settings.%s would be stored in a ConfigMap: use secretMounts and settings.%s_file" . .) }}
{{- end }}
{{- end }}
{{- if and (include "aether.ports" . | fromYaml).api (ne (dig "api" "auth" "" $settings) "token") }}
{{- fail "settings.api.listen would open the API to the whole cluster: set settings.api.auth to token" }}
{{- end }}
{{- end }}

{{/* Refuses changes that don't fit what is installed. `helm template` sees nothing installed. */}}
{{- define "aether.checkChange" -}}
{{- $name := include "aether.name" . }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $founders := dig "spec" "selector" "matchLabels" "aether/founders" "" $installed }}
{{- range include "aether.replicas" . | int | until }}
{{- $claim := printf "data-%s-%d" $name . }}
{{- $labels := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim | dig "metadata" "labels" dict }}
{{- $founders = $founders | default (get $labels "aether/founders") }}
{{- if hasKey $labels "aether/left" }}
{{- fail (printf "pod %s-%d has left the cluster, and only joins again with an empty volume: run `kubectl -n %s delete pvc %s`, and delete the pod if it still runs" $name . $.Release.Namespace $claim) }}
{{- end }}
{{- end }}
{{- if and $founders (ne (int $founders) (int .Values.founders)) }}
{{- fail (printf "the cluster has %s founders, which can never change: set founders to %s, and scale by replicas" $founders $founders) }}
{{- end }}
{{- if and $installed (not .Values.adding) (gt (int .Values.founders) 1) }}
{{- $before := dig "metadata" "annotations" "aether/founded" "" $installed | splitList " " }}
{{- range include "aether.founded" . | splitList " " | compact }}
{{- if not (has . $before) }}
{{- fail (printf "%s is new, and is only founded once all pods have restarted: upgrade with adding=true, and then with adding=false" .) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
