# Three metadata nodes and two frontends on Kubernetes: docs/deployment.md.
#
#   kubectl apply -k infra/kubernetes
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: carnax
resources:
  - namespace.yaml
  - metadata-nodes.yaml
  - frontends.yaml
images:
  - { name: carnax-metadata-node, newName: registry.example.com/carnax-metadata-node, newTag: 0.1.0 }
  - { name: carnax-frontend, newName: registry.example.com/carnax-frontend, newTag: 0.1.0 }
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
      # A network policy keeps other pods away from the metadata nodes. For encryption, see docs/security.md.
      - CARNAX_PLAINTEXT_BETWEEN_MACHINES=true
