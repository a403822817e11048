# A cluster on one machine: three metadata nodes, two frontends and an S3 server. In the unpacked archive of a release:
#
#   docker compose -f infra/compose.yaml up --build --wait
#   docker compose -f infra/compose.yaml run --rm carnax cluster status
#
# The frontends listen on 127.0.0.1:8081 and 127.0.0.1:8082, for Kafka clients on 127.0.0.1:9091 and 127.0.0.1:9092. Query engines read the
# files of tables from 127.0.0.1:8333. Other containers use frontends:8080, frontends:9094 and s3:8333.
# The access keys below are valid only for the S3 server in this file (docker/s3.json).

# The service `bucket` builds the image. It never comes from a registry.
x-image: &image
  image: carnax:local
  pull_policy: never

# Before 4.49, it does not sync the names of objects.
x-seaweedfs: &seaweedfs docker.io/chrislusf/seaweedfs:4.60

x-health: &health { interval: 2s, timeout: 5s, retries: 5, start_period: 3m }

x-object-store: &object-store
  AWS_ENDPOINT_URL_S3: http://s3:8333
  AWS_REGION: us-east-1
  AWS_ACCESS_KEY_ID: dev
  AWS_SECRET_ACCESS_KEY: devsecret
  CARNAX_OBJECT_STORE: s3://carnax/log
  CARNAX_S3_PATH_STYLE: "true"

x-nodes: &nodes node-1:7001,node-2:7001,node-3:7001

x-metadata-node: &metadata-node
  <<: *image
  entrypoint: [carnax-metadata-node]
  healthcheck: { <<: *health, test: [CMD, curl, -fsS, --noproxy, "*", "http://127.0.0.1:7101/readyz?voter"] }
  restart: unless-stopped
  mem_limit: 2g
  stop_grace_period: 60s
  depends_on: { bucket: { condition: service_completed_successfully } }

x-metadata-environment: &metadata-environment
  <<: *object-store
  CARNAX_NODE_LISTEN: 0.0.0.0:7001
  CARNAX_NODE_HTTP_LISTEN: 0.0.0.0:7101
  CARNAX_NODE_DIR: /var/lib/carnax
  CARNAX_BOOTSTRAP: *nodes
  # Taken from your shell. With `quorum`, small appends to new topics take a few milliseconds: docs/kafka/README.md.
  CARNAX_TOPIC_DEFAULT_DURABILITY:
  # Also from your shell. It holds the feature level after an upgrade: docs/operate/upgrades.md.
  CARNAX_FEATURE_LEVEL_MAX:
  # All containers run on one machine. For several machines, see docs/security/tls.md.
  CARNAX_PLAINTEXT_BETWEEN_MACHINES: "true"

x-frontend: &frontend
  <<: *image
  entrypoint: [carnax-frontend]
  healthcheck: { <<: *health, test: [CMD, curl, -fsS, --noproxy, "*", "http://127.0.0.1:8080/readyz"] }
  restart: unless-stopped
  # Without a limit, each frontend would plan with the memory of the whole machine.
  mem_limit: 3g
  # Longer than a shutdown: 10 s until Kafka clients know other frontends, and up to 30 s for requests (CARNAX_DRAIN_MS).
  stop_grace_period: 45s
  depends_on: [node-1, node-2, node-3]
  networks: { default: { aliases: [frontends] } }

x-frontend-environment: &frontend-environment
  <<: *object-store
  CARNAX_LISTEN: 0.0.0.0:8080
  CARNAX_KAFKA_LISTEN: 0.0.0.0:9092
  CARNAX_KAFKA_EXTERNAL_LISTEN: 0.0.0.0:9094
  CARNAX_KAFKA_EXTERNAL_ADVERTISE: frontends:9094
  # The ports are published only on this machine. They are open until the first token is created: docs/security/tokens.md.
  CARNAX_ACCESS: open-to-the-network
  CARNAX_METADATA: *nodes
  CARNAX_PLAINTEXT_BETWEEN_MACHINES: "true"
  # Returns large buffers to the system, and keeps small ones for reuse.
  MALLOC_MMAP_THRESHOLD_: "1048576"
  MALLOC_TRIM_THRESHOLD_: "4194304"

services:
  s3:
    # Any S3 server that supports conditional writes is suitable.
    image: *seaweedfs
    # The script of the image would preallocate gigabytes.
    entrypoint: [weed]
    command: >-
      server -dir=/data -ip=s3 -ip.bind=0.0.0.0 -volume.max=100 -master.volumeSizeLimitMB=1024
      -master.telemetry=false -filer -s3 -s3.port=8333 -s3.config=/etc/seaweedfs/s3.json
    restart: unless-stopped
    stop_grace_period: 30s
    ports: ["127.0.0.1:8333:8333"]
    volumes: ["s3:/data", "./docker/s3.json:/etc/seaweedfs/s3.json:ro,z"]

  # Makes the S3 server sync each write before it responds. It has no option for this, only a stored rule.
  s3-fsync:
    image: *seaweedfs
    entrypoint: ["/bin/sh", "-c"]
    command:
      - |
        configure() { echo "fs.configure $$*" | timeout 10 weed shell -master=s3:9333 -filer=s3:8888; }
        for try in $$(seq 60); do
          configure -locationPrefix=/buckets/ -fsync -apply >/dev/null
          if configure | grep '"fsync": *true'; then exit 0; fi
          sleep 1
        done
        exit 1
    depends_on: [s3]

  # Waits until the S3 server accepts requests, and creates the bucket unless it exists.
  bucket:
    <<: *image
    build: { context: .., dockerfile: infra/docker/carnax.Dockerfile }
    environment: *object-store
    entrypoint: ["/bin/sh", "-c"]
    command:
      - |
        bucket() {
          curl -fsS --max-time 10 --noproxy '*' --aws-sigv4 "aws:amz:$$AWS_REGION:s3" --user "$$AWS_ACCESS_KEY_ID:$$AWS_SECRET_ACCESS_KEY" \
            --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "$$@" "$$AWS_ENDPOINT_URL_S3/carnax"
        }
        for try in $$(seq 120); do
          if bucket --head || bucket --request PUT; then exit 0; fi
          sleep 1
        done
        exit 1
    depends_on: { s3-fsync: { condition: service_completed_successfully } }

  node-1:
    <<: *metadata-node
    environment: { <<: *metadata-environment, CARNAX_NODE_ADVERTISE: "node-1:7001" }
    volumes: ["node-1:/var/lib/carnax"]
  node-2:
    <<: *metadata-node
    environment: { <<: *metadata-environment, CARNAX_NODE_ADVERTISE: "node-2:7001" }
    volumes: ["node-2:/var/lib/carnax"]
  node-3:
    <<: *metadata-node
    environment: { <<: *metadata-environment, CARNAX_NODE_ADVERTISE: "node-3:7001" }
    volumes: ["node-3:/var/lib/carnax"]

  frontend-1:
    <<: *frontend
    environment: { <<: *frontend-environment, CARNAX_KAFKA_ADVERTISE: "127.0.0.1:9091" }
    ports: ["127.0.0.1:8081:8080", "127.0.0.1:9091:9092"]
  frontend-2:
    <<: *frontend
    environment: { <<: *frontend-environment, CARNAX_KAFKA_ADVERTISE: "127.0.0.1:9092" }
    ports: ["127.0.0.1:8082:8080", "127.0.0.1:9092:9092"]

  carnax:
    <<: *image
    command: [cluster, status]
    profiles: [tools]
    environment: { CARNAX_ENDPOINT: "http://frontend-1:8080,http://frontend-2:8080" }

volumes:
  s3:
  node-1:
  node-2:
  node-3:
