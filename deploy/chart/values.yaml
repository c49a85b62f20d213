# See docs/operations/kubernetes.md.

image:
  # No image is published. This is the name in the archive that deploy/image/build.sh writes.
  repository: localhost/aether
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of pods that found the cluster: 1, or 3 to 32. It can never change.
# Groups, ledgers and chains need 1, or at least 4.
founders: 3
# The number of pods, at least `founders`. Default: `founders`.
replicas: null

# The nodes' settings, by section: see docs/reference/settings.md. A listener that isn't on loopback
# gets a port in a Service. The chart sets the nodes' names, members, secret, seeds and metrics
# port.
settings:
  cluster:
    stores: [default]

# Set this for an upgrade that adds to `settings.cluster`, and unset it afterwards. Nothing is founded
# before all founders have restarted, so meanwhile pods count as ready when they are live.
adding: false

# A Secret whose key `secret` has at least 16 random characters. Default: the chart makes one, and
# keeps it through upgrades and after an uninstall.
existingSecret: ""
# Secrets to mount at /run/secrets/NAME/, for certificates and settings that end in `_file`.
secretMounts: []

storage:
  size: 10Gi
  # Default: the cluster's default class.
  className: ""
  # Use ReadWriteOncePod if the class offers it.
  accessMode: ReadWriteOnce

# A node sizes its buffers by the memory limit.
resources:
  requests: {cpu: 100m, memory: 1Gi}
  limits: {memory: 1Gi}

# How long a pod waits, before it stops, until no majority depends on it.
drainSeconds: 120

# The job that makes pods leave before a scale-down.
leave:
  # An image whose entry point is kubectl. Default: registry.k8s.io/kubectl, in the cluster's version.
  image: ""
  # The time for each pod, which may have to move shards.
  seconds: 600
  # The number of pods before a scale-down. Only for tools that render without the cluster.
  from: null

# The Service of `settings.cdn.listen`.
site:
  type: ClusterIP
  annotations: {}

# Lets only this release's pods reach the mesh's port.
networkPolicy: true
clusterDomain: cluster.local

podAnnotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
# Default: prefer a different machine for each pod.
affinity: {}
topologySpreadConstraints: []
