# Turns on every optional part, for infra/check.sh.
objectStore:
  url: s3://carnax/prod
  region: eu-central-1
  endpoint: https://s3.example.com
  pathStyle: true
  ca: "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
  credentials: { AWS_ACCESS_KEY_ID: dev }
image: { pullSecrets: [{ name: registry }] }
adminToken: { secret: own-token }
tls: { source: cert-manager, issuerRef: { name: company, kind: ClusterIssuer }, hosts: [carnax.example.com, 192.0.2.1] }
serviceAccount: { annotations: { eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/carnax" } }
durability: quorum
settings: { CARNAX_LOG_JSON: true, CARNAX_BACKUP_BYTES: 8000000 }
metadata:
  <<: &pod
    env: [{ name: GOOGLE_APPLICATION_CREDENTIALS, value: /etc/google/key.json }]
    podLabels: { azure.workload.identity/use: "true" }
    podAnnotations: { example.com/team: "data: platform" }
    nodeSelector: { pool: carnax }
    tolerations: [{ key: pool, operator: Exists }]
    priorityClassName: high
    volumes: [{ name: google, secret: { secretName: google } }]
    volumeMounts: [{ name: google, mountPath: /etc/google }]
  replicas: 5
  featureLevelMax: 16
  storage: { className: fast }
frontend:
  <<: *pod
  zones: [eu-central-1a, "2"]
  autoscaling: { enabled: true }
external: { host: kafka.example.com, httpPort: 443, sourceRanges: [192.0.2.0/24], annotations: { example.com/internal: "true" } }
identity: { providers: [{ kubernetes: true, audience: carnax, prefix: "k8s:" }], secret: identity }
mirrorSources: { secret: sources }
monitoring: { serviceMonitor: true, alerts: true, labels: { release: prometheus } }
restore: { enabled: true, arguments: [--skip-missing] }
