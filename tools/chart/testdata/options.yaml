# The optional values, for the second installation in TestChart.
image: {repository: docker.io/library/warren, tag: latest, pullSecrets: [registry]}
tls: {secretName: certificate}
protocols: {mqtt: true, webStomp: true}
service: {type: NodePort, annotations: {example.org/team: shop}}
networkPolicy:
  clients: [{podSelector: {matchLabels: {team: shop}}}]
  metrics: [{namespaceSelector: {matchLabels: {team: monitoring}}}]
antiAffinity: {mode: preferred}
serviceMonitor: {enabled: true, labels: {release: prometheus}}
podAnnotations: {example.org/team: shop}
podLabels: {team: shop}
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{key: dedicated, operator: Exists}]
topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway}]
priorityClassName: system-cluster-critical
extraEnv: [{name: WARREN_LOG__DEFAULT__LEVEL, value: info}]
extraVolumes: [{name: extra, emptyDir: {}}]
extraVolumeMounts: [{name: extra, mountPath: /var/extra}]
backup:
  enabled: true
  schedule: "0 0 31 2 *" # never: the test starts the job itself
  keepLast: 3
  s3: {url: s3://backups/mq, secretName: s3}
  keySecretName: backup-key
  maxRate: 50MB
  extraArgs: [--vhost, shop]
  resources: {limits: {memory: 512Mi}}
  podAnnotations: {example.org/team: shop}
