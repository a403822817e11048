{{- $pod := dict "root" . "part" .Values.metadata "program" "carnax-metadata-node" "labels" (dict "app" "carnax-metadata") "folders" dict }}
{{- if .Values.tls.betweenServers }}
  {{- $_ := set $pod.folders "cluster" (fromYamlArray "[secret: {name: metadata-tls}]") }}
{{- end }}
{{- $scheme := .Values.tls.betweenServers | ternary "HTTPS" "HTTP" }}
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
  replicas: {{ or .Values.restore.enabled (ne .Values.standby.mode "none") | ternary 0 .Values.metadata.replicas }}
  # A new cluster needs a majority of its nodes before any of them is ready.
  podManagementPolicy: Parallel
  # Time to copy what a restarted node has missed, before the next one restarts.
  minReadySeconds: 10
  selector:
    matchLabels: { app: carnax-metadata }
  template:
    metadata:
      {{- include "carnax.podMetadata" $pod | nindent 6 }}
    spec:
      # A node hands over its leadership and writes its log before it stops.
      terminationGracePeriodSeconds: 60
      {{- include "carnax.pod" $pod | nindent 6 }}
      {{- if .Values.metadata.onePerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: { app: carnax-metadata } }
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: carnax-metadata } }
      containers:
        - name: metadata-node
          {{- include "carnax.server" $pod | nindent 10 }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - { name: CARNAX_NODE_LISTEN, value: "0.0.0.0:7001" }
            - { name: CARNAX_NODE_ADVERTISE, value: "$(POD_NAME).metadata:7001" }
            - { name: CARNAX_NODE_HTTP_LISTEN, value: "0.0.0.0:7101" }
            {{- if .Values.tls.betweenServers }}
            - { name: CARNAX_HTTP_TLS, value: "true" }
            {{- end }}
            - { name: CARNAX_NODE_DIR, value: /var/lib/carnax/metadata }
            {{- with .Values.metadata.featureLevelMax }}
            - { name: CARNAX_FEATURE_LEVEL_MAX, value: {{ quote . }} }
            {{- end }}
            - name: CARNAX_ADMIN_TOKEN
              {{ include "carnax.adminToken" . }}
            {{- include "carnax.env" $pod | indent 12 }}
          ports:
            - { name: rpc, containerPort: 7001 }
            - { name: http, containerPort: 7101 }
          # Only voters are ready, so that the disruption budget counts only them.
          readinessProbe:
            httpGet: { path: "/readyz?voter", port: http, scheme: {{ $scheme }} }
            periodSeconds: 5
          # The port answers while the node loads its state.
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 10
          volumeMounts:
            - { name: data, mountPath: /var/lib/carnax }
            {{- include "carnax.volumeMounts" $pod | indent 12 }}
      {{- with include "carnax.volumes" $pod }}
      volumes: {{- indent 8 . }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ .Values.metadata.storage.size | quote }} } }
        {{- with .Values.metadata.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
---
# Without a majority of the nodes, appends and fetches fail.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: metadata
spec:
  maxUnavailable: {{ div (sub .Values.metadata.replicas 1) 2 }}
  selector:
    matchLabels: { app: carnax-metadata }
{{- if .Values.networkPolicy }}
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
        - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: {{ .Values.monitoring.namespace | quote }} } }
{{- end }}
