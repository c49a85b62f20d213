{{- /*
Before a scale-down, a job makes the pods that will go leave, one at a time. If one can't, the upgrade
fails before any pod is stopped. The job goes through `kubectl exec`, so the API can stay on loopback.
*/}}
{{- $name := include "aether.name" . }}
{{- $replicas := include "aether.replicas" . | int }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $before := dig "spec" "replicas" (.Values.leave.from | default 0) $installed | int }}
{{- $pods := list }}
{{- range untilStep $replicas $before 1 }}
{{- $pods = prepend $pods (printf "%s-%d" $name .) }}
{{- end }}

{{- define "aether.leaveMetadata" -}}
name: {{ include "aether.name" . }}-leave
labels: {{- include "aether.labels" . | nindent 2 }}
annotations:
  helm.sh/hook: pre-upgrade
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{- if $pods }}
{{- $version := .Capabilities.KubeVersion }}
{{- $image := .Values.leave.image | default (printf "registry.k8s.io/kubectl:v%s.%s.0" $version.Major (regexFind "[0-9]+" $version.Minor)) }}
{{- $step := dict "image" $image "securityContext" (include "aether.containerSecurity" . | fromYaml) }}
{{- $_ := set $step "resources" (dict "requests" (dict "cpu" "10m" "memory" "64Mi") "limits" (dict "memory" "256Mi")) }}
{{- $timeout := printf "%ds" (int .Values.leave.seconds) }}
{{- $steps := list }}
{{- $claims := list }}
{{- range $index, $pod := $pods }}
{{- $claim := printf "data-%s" $pod }}
{{- $claims = append $claims $claim }}
{{- $leave := list "exec" $pod "--container=aether" "--" "aether" "drain" "--leave" "--timeout" $timeout }}
{{- $steps = append $steps (merge (dict "name" (printf "leave-%d" $index) "args" $leave) $step) }}
{{- /* A node that has left stays out, so _checks.tpl refuses to start a pod on this volume again. */}}
{{- $mark := list "label" "--overwrite" "pvc" $claim "aether/left=true" }}
{{- $steps = append $steps (merge (dict "name" (printf "mark-%d" $index) "args" $mark) $step) }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "aether.leaveMetadata" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "aether.leaveMetadata" . | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [get], resourceNames: {{ toJson $pods }}}
  - {apiGroups: [""], resources: [pods/exec], verbs: [get, create], resourceNames: {{ toJson $pods }}}
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, patch]
    resourceNames: {{ toJson $claims }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "aether.leaveMetadata" . | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-leave}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-leave, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "aether.leaveMetadata" . | nindent 2 }}
spec:
  backoffLimit: 0
  template:
    spec:
      serviceAccountName: {{ $name }}-leave
      restartPolicy: Never
      securityContext: {{- include "aether.podSecurity" . | nindent 8 }}
      {{- include "aether.placement" . | nindent 6 }}
      # Init containers run in turn.
      initContainers: {{- initial $steps | toYaml | nindent 8 }}
      containers: {{- last $steps | list | toYaml | nindent 8 }}
{{- end }}
