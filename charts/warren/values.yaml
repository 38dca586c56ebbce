# docs/reference/chart.md explains these values.

# The number of nodes. Three nodes tolerate the loss of one node. Two nodes tolerate no loss.
replicas: 3

# `make image` builds the image, for a registry of your own.
image:
  repository: ghcr.io/warrenmq/warren
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

auth:
  # The first user, an administrator. The chart generates the password and the cluster's cookie.
  username: admin
  # A Secret of your own, with the keys username, password and cookie, and backup-password for backups.
  # Required with Argo CD and `helm template`.
  existingSecret: ""

# Further settings, in the format of rabbitmq.conf. A change restarts the pods, one at a time.
# The settings go into a ConfigMap. Pass a password in extraEnv instead, from a Secret.
config: ""

# Further protocols for clients. Each gets a port in the service.
protocols:
  mqtt: false
  stomp: false
  kafka: false
  rocketmq: false
  webMqtt: false
  webStomp: false
  webAmqp: false

tls:
  # A Secret with tls.crt and tls.key. All protocols and the management API then accept only TLS.
  secretName: ""

# Kubernetes does not allow changes of these values after the installation.
persistence:
  size: 10Gi
  storageClass: ""

# The broker derives its memory alarm from the memory limit.
resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 1Gi

service:
  type: ClusterIP
  annotations: {}

networkPolicy:
  # Only the nodes reach the port between nodes. Ports that the chart does not know are closed.
  enabled: true
  # Who may reach the ports for clients, and the metrics: entries of a NetworkPolicy's `from`. Empty: everybody.
  clients: []
  metrics: []
  # Further TCP ports that `config` opens. They count as ports for clients.
  extraPorts: []

shutdown:
  # How long a stopping pod waits until other nodes have synchronised copies of its queues.
  syncTimeoutSeconds: 120
  # How long the pod then waits until its queue leaders have moved.
  drainTimeoutSeconds: 60

antiAffinity:
  # required: no two pods share a machine. preferred: pods share a machine if there is no other place.
  mode: required
  topologyKey: kubernetes.io/hostname

serviceMonitor:
  # Needs the Prometheus operator.
  enabled: false
  interval: 30s
  labels: {}
  # Also scrape the metrics of each queue, which the alerts on queues and streams need.
  queues: true

backup:
  # A CronJob that runs `mqctl backup`, and then `mqctl forget_backups`. It needs either existingClaim or s3.url.
  enabled: false
  schedule: "0 3 * * *"
  keepLast: 7
  # A PersistentVolumeClaim of your own.
  existingClaim: ""
  s3:
    # s3://bucket/prefix
    url: ""
    # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and if necessary AWS_REGION and AWS_ENDPOINT_URL.
    secretName: ""
  # A Secret with an age identity in the key key.txt. The backups are then encrypted.
  keySecretName: ""
  # Bytes a second, such as 50MB.
  maxRate: ""
  # Further arguments of `mqctl backup`.
  extraArgs: []
  timeoutSeconds: 43200
  resources: {}
  podAnnotations: {}

# These go into the pods unchanged.
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
