apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "aether.name" . }}
  labels: {{- include "aether.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "aether.selector" . | nindent 6 }}
{{- if .Values.networkPolicy }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "aether.name" . }}
  labels: {{- include "aether.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "aether.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "aether.selector" . | nindent 14 }}
    - ports:
        - {port: 7090, protocol: TCP}
        {{- range include "aether.ports" . | fromYaml }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
{{- end }}
