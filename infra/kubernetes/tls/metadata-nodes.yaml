# Generated from infra/chart by infra/scripts/generate-manifests.sh. Do not edit.
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: metadata
spec:
  podSelector:
    matchLabels: { app: carnax-metadata }
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: rpc }]
      from:
        - podSelector:
            matchExpressions: [{ key: app, operator: In, values: [carnax-metadata, carnax-frontend, carnax-restore] }]
    # Prometheus.
    - ports: [{ port: http }]
      from:
        - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: "monitoring" } }
---
# Without a majority of the nodes, appends and fetches fail.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: metadata
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: carnax-metadata }
---
apiVersion: v1
kind: Service
metadata:
  name: metadata
  labels: { app: carnax-metadata }
spec:
  clusterIP: None
  # Nodes find each other before they are ready.
  publishNotReadyAddresses: true
  selector: { app: carnax-metadata }
  ports:
    - { name: rpc, port: 7001 }
    - { name: http, port: 7101 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: metadata
  labels: { app: carnax-metadata }
spec:
  serviceName: metadata
  replicas: 3
  # A new cluster needs a majority of its nodes before any of them is ready.
  podManagementPolicy: Parallel
  # Time to copy what a restarted node has missed, before the next one restarts.
  minReadySeconds: 10
  selector:
    matchLabels: { app: carnax-metadata }
  template:
    metadata:
      labels:
        app: carnax-metadata
    spec:
      # A node hands over its leadership and writes its log before it stops.
      terminationGracePeriodSeconds: 60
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
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: { app: carnax-metadata } }
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: carnax-metadata } }
      containers:
        - name: metadata-node
          image: "carnax-metadata-node:0.8.0-dev"
          command: [carnax-metadata-node]
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 2Gi }
          envFrom:
            - configMapRef: { name: carnax }
            - secretRef: { name: "object-store", optional: true }
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - { name: CARNAX_NODE_LISTEN, value: "0.0.0.0:7001" }
            - { name: CARNAX_NODE_ADVERTISE, value: "$(POD_NAME).metadata:7001" }
            - { name: CARNAX_NODE_HTTP_LISTEN, value: "0.0.0.0:7101" }
            - { name: CARNAX_HTTP_TLS, value: "true" }
            - { name: CARNAX_NODE_DIR, value: /var/lib/carnax/metadata }
            - name: CARNAX_ADMIN_TOKEN
              valueFrom: { secretKeyRef: { name: "admin-token", key: token } }
            - { name: CARNAX_TLS_CERT, value: /etc/carnax/cluster/tls.crt }
            - { name: CARNAX_TLS_KEY, value: /etc/carnax/cluster/tls.key }
            - { name: CARNAX_TLS_CA, value: /etc/carnax/cluster/ca.crt }
            - { name: CARNAX_TLS_CLUSTER, value: "carnax" }
          ports:
            - { name: rpc, containerPort: 7001 }
            - { name: http, containerPort: 7101 }
          # Only voters are ready, so that the disruption budget counts only them.
          readinessProbe:
            httpGet: { path: "/readyz?voter", port: http, scheme: HTTPS }
            periodSeconds: 5
          # The port answers while the node loads its state.
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTPS }
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 10
          volumeMounts:
            - { name: data, mountPath: /var/lib/carnax }
            - { name: cluster, mountPath: /etc/carnax/cluster, readOnly: true }
      volumes:
        - name: cluster
          projected: { defaultMode: 0440, sources: [{"secret":{"name":"metadata-tls"}}] }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: "20Gi" } }
