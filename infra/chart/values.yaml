# docs/operate/chart.md has the details.

objectStore:
  # Required: s3://bucket/prefix, gs://… or az://…
  url: ""
  region: ""
  # For S3 servers other than Amazon's.
  endpoint: ""
  pathStyle: false
  # The certificates of a private CA of the store, as PEM: --set-file objectStore.ca=ca.pem
  ca: ""
  # A Secret with variables such as AWS_ACCESS_KEY_ID. With a cloud role, it need not exist.
  secret: object-store
  # Variables with which the chart creates this Secret.
  credentials: {}

image:
  # No image is published yet: set the registry to which you have pushed `carnax`.
  registry: registry.invalid
  # Default: the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

adminToken:
  # A Secret with the key `token`. Default: the chart generates the Secret admin-token.
  secret: ""

tls:
  betweenServers: true
  clients: true
  # Where certificates come from: generated, cert-manager or secrets.
  source: generated
  # For cert-manager: { name: …, kind: … } of an issuer that fills in ca.crt.
  issuerRef: {}
  # Further names and addresses at which clients reach the frontends.
  hosts: []

serviceAccount:
  create: true
  name: carnax
  # For a cloud role, such as eks.amazonaws.com/role-arn.
  annotations: {}

# The append.durability of new topics: bucket, or quorum for small appends in a few milliseconds (docs/kafka/README.md). Default: bucket.
durability: ""

# Variables of all servers (docs/reference/settings.md).
settings: {}

metadata:
  replicas: 3
  # false lets nodes share a machine: only for tests.
  onePerMachine: true
  storage: { size: 20Gi, className: "" }
  # Holds the feature level, so that the cluster can return to the previous release (docs/operate/upgrades.md). With 0, the level rises by itself.
  featureLevelMax: 0
  cpu: 1
  memoryGiB: 2
  imageTag: ""
  env: []
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  volumes: []
  volumeMounts: []

frontend:
  # With `zones`, for each zone. With autoscaling, the minimum.
  replicas: 2
  # Values of topology.kubernetes.io/zone. Each gets frontends of its own.
  zones: []
  autoscaling: { enabled: false, maxReplicas: 10, cpuPercent: 70 }
  cpu: 1
  memoryGiB: 4
  imageTag: ""
  env: []
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  volumes: []
  volumeMounts: []

external:
  # The name or IPv4 address for Kafka clients outside Kubernetes. It turns on the service carnax-external.
  host: ""
  # With NodePort, the ports are also those of the machines.
  type: LoadBalancer
  kafkaPort: 9094
  # A port for the HTTP API and the console, or 0.
  httpPort: 0
  annotations: {}
  sourceRanges: []

identity:
  # The providers of the identity file, such as { kubernetes: true, audience: carnax, prefix: "k8s:" }.
  providers: []
  # A Secret with the files that they name.
  secret: ""

mirrorSources:
  # A Secret with a key NAME.properties for each Kafka cluster to copy from.
  secret: ""

monitoring:
  # Both need the Prometheus Operator.
  serviceMonitor: false
  alerts: false
  # A Secret with the key `token`, for a token with describe:cluster.
  tokenSecret: metrics-token
  # The labels by which Prometheus selects monitors and rules.
  labels: {}
  # The namespace of Prometheus, for the network policy.
  namespace: monitoring

networkPolicy: true
clusterDomain: cluster.local

restore:
  # Stops the metadata nodes, and restores the backup into the empty volume of the first.
  enabled: false
  arguments: []

standby:
  # follow: copies the primary into objectStore. promote: runs the promotion. In both, no other server runs. none: a normal cluster.
  mode: none
  primary:
    # The bucket of the primary, as in objectStore. Empty values are those of objectStore.
    url: ""
    region: ""
    endpoint: ""
    pathStyle: false
    # A Secret with variables such as AWS_ACCESS_KEY_ID for this bucket. If one cloud role reaches both, it need not exist.
    secret: primary-store
  followArguments: []
  promoteArguments: []
