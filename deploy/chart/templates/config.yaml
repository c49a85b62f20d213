apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "aether.name" . }}
  labels: {{- include "aether.labels" . | nindent 4 }}
data:
  config.toml: |
    {{- include "aether.config" . | trim | nindent 4 }}
