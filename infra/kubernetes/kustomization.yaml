# Three metadata nodes and two frontends WITHOUT ENCRYPTION, for clusters that were created from the manifests of version 0.3 or earlier.
# For new ones, use the chart or the folder tls: docs/operate/chart.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: carnax
resources:
  - namespace.yaml
  - metadata-nodes.yaml
  - frontends.yaml
  # Only during a restore, together with the next line:
  # - restore.yaml
# replicas: [{ name: metadata, count: 0 }]
# No image is published yet: enter the name under which you have pushed it.
images:
  - { name: carnax-metadata-node, newName: registry.invalid/carnax }
  - { name: carnax-frontend, newName: registry.invalid/carnax }
configMapGenerator:
  # Settings of all servers. A change restarts them, one after the other.
  - name: carnax
    literals:
      - CARNAX_OBJECT_STORE=s3://carnax/prod
      - AWS_REGION=us-east-1
      # For S3 servers other than Amazon's:
      # - AWS_ENDPOINT_URL_S3=http://s3.example.com:8333
      # - CARNAX_S3_PATH_STYLE=true
      - CARNAX_BOOTSTRAP=metadata-0.metadata:7001,metadata-1.metadata:7001,metadata-2.metadata:7001
      - CARNAX_METADATA=metadata-0.metadata:7001,metadata-1.metadata:7001,metadata-2.metadata:7001
      # For Kafka clients outside Kubernetes, with the address of a load balancer for the port kafka-external:
      # - CARNAX_KAFKA_EXTERNAL_LISTEN=0.0.0.0:9094
      # - CARNAX_KAFKA_EXTERNAL_ADVERTISE=kafka.example.com:9094
      # A network policy keeps other pods away from the metadata nodes. For encryption, see docs/security/tls.md.
      - CARNAX_PLAINTEXT_BETWEEN_MACHINES=true
