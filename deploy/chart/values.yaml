# docs/operate/deploy.md says how to make the secrets that are named here. The chart creates none.

image:
  repository: kotoba-cluster
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Install with three. Further nodes need `member add`, and `member remove` before you lower this again.
replicas: 3

tls:
  # Without mutual TLS, clusterSecret and admin are required.
  enabled: true
  # Has the keys tls.crt, tls.key and ca.crt. The default is RELEASE-tls.
  secretName: ""

clusterSecret:
  # Has the key `secret`.
  secretName: ""
  # To introduce a secret to a running cluster, upgrade with `permissive` first.
  mode: strict

# The first admin, who is created only if the cluster has no users.
admin:
  # Has the key `password`.
  secretName: ""
  user: neo4j

# Continuous backup. Set either url or claimName.
archive:
  # s3://BUCKET/PREFIX
  url: ""
  # Its keys become variables: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT, AWS_ALLOW_HTTP.
  credentialsSecretName: ""
  # An existing ReadWriteMany volume claim.
  claimName: ""
  # age public keys. Without any, the archive is not encrypted.
  recipients: []
  fullInterval: 24h
  # Such as 30d. The default is for ever.
  keep: ""

# Each log is off (""), standard output ("-"), or a file on the data volume, such as /var/lib/kotoba/audit.jsonl.
auditLog: ""
slowLog: ""
slowThreshold: 250ms

# Any other settings, as the text of a node's TOML file.
config: ""
extraEnv: []

resources:
  requests: {cpu: 500m, memory: 2Gi}
  # The default memory limits of statements follow this.
  limits: {memory: 2Gi}

# Kubernetes refuses to change these in an installed release.
storage:
  size: 10Gi
  className: ""

# Lets evictions take one pod at a time. Two could be the majority of a partition.
podDisruptionBudget:
  enabled: true

podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
