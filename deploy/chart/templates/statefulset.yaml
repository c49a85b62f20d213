{{- include "aether.checkValues" . }}
{{- include "aether.checkChange" . }}
{{- $name := include "aether.name" . }}
{{- $members := list }}
{{- range until (int .Values.founders) }}
{{- $members = append $members (printf "%s-%d.%s" $name . $.Release.Namespace) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "aether.labels" . | nindent 4 }}
  annotations:
    aether/founded: {{ include "aether.founded" . | quote }}
spec:
  replicas: {{ include "aether.replicas" . }}
  serviceName: {{ $name }}-peers
  # No pod is ready before a majority runs.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "aether.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "aether.selector" . | nindent 8 }}
      annotations:
        aether/settings: {{ include "aether.config" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # After the drain, a node stops within 45 seconds, and an edge lingers first.
      terminationGracePeriodSeconds: {{ add .Values.drainSeconds 60 }}
      securityContext:
        {{- include "aether.podSecurity" . | nindent 8 }}
        fsGroup: 65532
        # Otherwise each start would make the node's key readable by the group.
        fsGroupChangePolicy: OnRootMismatch
      {{- include "aether.placement" . | nindent 6 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson . }}
      {{- end }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "aether.selector" . | nindent 20 }}
        {{- end }}
      containers:
        - name: aether
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [aether, run]
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # With the namespace, two releases that share a secret still have different keys.
            - name: AETHER_CLUSTER__NODE
              value: $(POD).{{ .Release.Namespace }}
            # Not in the ConfigMap, which an upgrade changes even if the StatefulSet is refused.
            - name: AETHER_CLUSTER__MEMBERS
              value: {{ join "," $members }}
            - name: AETHER_CLUSTER__SECRET_FILE
              value: /run/cluster/secret
            - name: AETHER_CONFIG
              value: /etc/aether/config.toml
            # The volume's top folder belongs to root.
            - name: AETHER_DATA
              value: /data/node
          ports:
            - {name: mesh-quic, containerPort: 4001, protocol: UDP}
            - {name: mesh-tcp, containerPort: 4001, protocol: TCP}
            - {name: metrics, containerPort: 7090, protocol: TCP}
            {{- range $listener, $port := include "aether.ports" . | fromYaml }}
            - {name: {{ $listener }}, containerPort: {{ $port }}, protocol: TCP}
            {{- end }}
          startupProbe:
            httpGet: {path: /health/live, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 6
            failureThreshold: 300
          # Blind to majorities: a restart brings none back.
          livenessProbe:
            httpGet: {path: /health/live, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 6
          readinessProbe:
            {{- if and (dig "cdn" "listen" "" .Values.settings) (not .Values.adding) }}
            # If no edge can serve, all stay: they have cached pages, and an authority must reach them.
            httpGet: {path: "/health/ready?fail_open=true", port: metrics}
            {{- else }}
            httpGet: {path: /health/{{ ternary "live" "ready" .Values.adding }}, port: metrics}
            {{- end }}
            periodSeconds: 5
            timeoutSeconds: 6
          {{- if gt (int .Values.founders) 1 }}
          # A pod can't tell a restart from a scale-down, so it never leaves by itself: see leave.yaml.
          lifecycle:
            preStop:
              exec:
                command: [aether, drain, --timeout, {{ int .Values.drainSeconds }}s]
          {{- end }}
          resources: {{ toJson .Values.resources }}
          securityContext: {{- include "aether.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /etc/aether, readOnly: true}
            - {name: cluster, mountPath: /run/cluster, readOnly: true}
            {{- range $index, $secret := .Values.secretMounts }}
            - {name: secret-{{ $index }}, mountPath: /run/secrets/{{ $secret }}, readOnly: true}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: config
          configMap: {name: {{ $name }}}
        - name: cluster
          secret:
            secretName: {{ .Values.existingSecret | default $name | quote }}
            items: [{key: secret, path: secret}]
            defaultMode: 288 # 0440
        {{- range $index, $secret := .Values.secretMounts }}
        - name: secret-{{ $index }}
          secret: {secretName: {{ quote $secret }}, defaultMode: 288}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [{{ .Values.storage.accessMode }}]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}
