# Generated from infra/chart by infra/scripts/generate-manifests.sh. Do not edit.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: frontend
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: carnax-frontend }
---
# The address for HTTP clients, and the first one for Kafka clients.
apiVersion: v1
kind: Service
metadata:
  name: carnax
  labels: { app: carnax-frontend }
spec:
  selector: { app: carnax-frontend }
  ports:
    - { name: http, port: 8080, targetPort: http }
    - { name: kafka, port: 9092, targetPort: kafka }
---
# Kafka clients connect to each frontend by its own name.
apiVersion: v1
kind: Service
metadata:
  name: frontends
  labels: { app: carnax-frontend, service: headless }
spec:
  clusterIP: None
  # The names also exist while a frontend stops, since it still serves its clients.
  publishNotReadyAddresses: true
  selector: { app: carnax-frontend }
  ports:
    - { name: http, port: 8080 }
    - { name: kafka, port: 9092 }
---
# Frontends have no state. A stateful set gives them names, and restarts them one at a time.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: frontend
  labels: { app: carnax-frontend }
spec:
  serviceName: frontends
  replicas: 2
  podManagementPolicy: Parallel
  selector:
    matchLabels: {"app":"carnax-frontend"}
  template:
    metadata:
      labels:
        app: carnax-frontend
    spec:
      # 5 s below, 10 s until Kafka clients know other frontends, and up to 30 s for requests (CARNAX_DRAIN_MS).
      terminationGracePeriodSeconds: 50
      serviceAccountName: "default"
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 890
        runAsGroup: 890
        fsGroup: 890
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: carnax-frontend } }
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: carnax-frontend } }
      containers:
        - name: frontend
          image: "carnax-frontend:0.8.0-dev"
          command: [carnax-frontend]
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            requests: { cpu: "1", memory: 4Gi }
            limits: { memory: 4Gi }
          envFrom:
            - configMapRef: { name: carnax }
            - secretRef: { name: "object-store", optional: true }
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            # Kubernetes 1.35 and later copy this label from the machine. Before, it is empty, and there are no zones.
            - name: CARNAX_ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            # Sandboxed containers cannot read their limit.
            - name: CARNAX_MEMORY_BYTES
              valueFrom: { resourceFieldRef: { resource: limits.memory, divisor: "1" } }
            - { name: CARNAX_LISTEN, value: "0.0.0.0:8080" }
            - { name: CARNAX_KAFKA_LISTEN, value: "0.0.0.0:9092" }
            - { name: CARNAX_KAFKA_ADVERTISE, value: "$(POD_NAME).frontends.$(POD_NAMESPACE).svc:9092" }
            # Returns large buffers to the system, and keeps small ones for reuse.
            - { name: MALLOC_MMAP_THRESHOLD_, value: "1048576" }
            - { name: MALLOC_TRIM_THRESHOLD_, value: "4194304" }
            - { name: CARNAX_HTTPS_CERT, value: /etc/carnax/https/tls.crt }
            - { name: CARNAX_HTTPS_KEY, value: /etc/carnax/https/tls.key }
            - { name: CARNAX_TLS_CERT, value: /etc/carnax/cluster/tls.crt }
            - { name: CARNAX_TLS_KEY, value: /etc/carnax/cluster/tls.key }
            - { name: CARNAX_TLS_CA, value: /etc/carnax/cluster/ca.crt }
            - { name: CARNAX_TLS_CLUSTER, value: "carnax" }
          ports:
            - { name: http, containerPort: 8080 }
            - { name: kafka, containerPort: 9092 }
            - { name: kafka-external, containerPort: 9094 }
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: HTTPS }
            periodSeconds: 5
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTPS }
            periodSeconds: 2
            failureThreshold: 150
          # Kafka clients stay with a frontend that hangs until it is killed. It would not react to SIGTERM.
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 3
            terminationGracePeriodSeconds: 1
          lifecycle:
            # New connections arrive until all machines have learned that this frontend stops.
            preStop: { exec: { command: [sleep, "5"] } }
          volumeMounts:
            - { name: cluster, mountPath: /etc/carnax/cluster, readOnly: true }
            - { name: https, mountPath: /etc/carnax/https, readOnly: true }
      volumes:
        - name: cluster
          projected: { defaultMode: 0440, sources: [{"secret":{"name":"frontend-tls"}}] }
        - name: https
          projected: { defaultMode: 0440, sources: [{"secret":{"name":"carnax-tls"}}] }
