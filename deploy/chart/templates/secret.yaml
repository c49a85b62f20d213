{{- if not .Values.existingSecret }}
{{- $name := include "aether.name" . }}
{{- $kept := lookup "v1" "Secret" .Release.Namespace $name | dig "data" "secret" "" }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "aether.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, and the nodes' keys in them follow from the secret.
    helm.sh/resource-policy: keep
immutable: true
data:
  secret: {{ $kept | default (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
