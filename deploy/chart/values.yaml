# `helm install` generates the secrets that are not named here and do not exist yet. docs/operate/deploy.md explains them.

# NAME below, and the name of the Services and pods. The default is the release's name.
fullnameOverride: ""

image:
  repository: kotoba-cluster
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Install with three. Further nodes need `member add`, and `member remove` before you lower this again.
replicas: 3

tls:
  # Without mutual TLS, the cluster secret and the admin protect the cluster.
  enabled: true
  # Has the keys tls.crt, tls.key and ca.crt. The default is NAME-tls.
  secretName: ""

clusterSecret:
  # Has the key `secret`. Without TLS, the default is NAME-cluster-secret.
  secretName: ""
  # To introduce a secret to a running cluster, upgrade with `permissive` first.
  mode: strict

# The first admin, who is created only if the cluster has no users.
admin:
  # Has the key `password`. The default is NAME-admin.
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

# An existing service account for the nodes, such as one that may use the archive's bucket.
serviceAccountName: ""
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
