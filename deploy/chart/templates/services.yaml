{{- $name := include "aether.name" . }}
{{- $ports := include "aether.ports" . | fromYaml }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  labels: {{- include "aether.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Pods must find each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "aether.selector" . | nindent 4 }}
  ports:
    - {name: mesh-quic, port: 4001, protocol: UDP}
    - {name: mesh-tcp, port: 4001, protocol: TCP}
    - {name: metrics, port: 7090, protocol: TCP}
{{- /* An API token is valid at one node, so the API is in no Service that balances. */}}
{{- with omit $ports "api" "site" "redirect" }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "aether.labels" $ | nindent 4 }}
spec:
  selector: {{- include "aether.selector" $ | nindent 4 }}
  ports:
    {{- range $listener, $port := . }}
    - {name: {{ $listener }}, port: {{ $port }}, protocol: TCP}
    {{- end }}
{{- end }}
{{- if $ports.site }}
{{- $cdn := .Values.settings.cdn }}
{{- $isSecure := or $cdn.domains $cdn.certificate }}
---
# The site has its own Service, so that a public address exposes no other listener.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-site
  labels: {{- include "aether.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.site.annotations }}
spec:
  type: {{ .Values.site.type }}
  selector: {{- include "aether.selector" . | nindent 4 }}
  ports:
    - {name: site, port: {{ if $isSecure }}443{{ else }}80{{ end }}, targetPort: site, protocol: TCP}
    {{- if and $isSecure $ports.redirect }}
    - {name: redirect, port: 80, targetPort: redirect, protocol: TCP}
    {{- end }}
{{- end }}
