{{- $frontend := .Values.frontend }}
{{- $scheme := .Values.tls.clients | ternary "HTTPS" "HTTP" }}
{{- $folders := dict }}
{{- range $folder, $secret := dict
  "cluster" (and .Values.tls.betweenServers "frontend-tls")
  "https" (and .Values.tls.clients "carnax-tls")
  "identity" (and .Values.identity.providers .Values.identity.secret)
  "sources" .Values.mirrorSources.secret }}
  {{- with $secret }}
    {{- $_ := set $folders $folder (list (dict "secret" (dict "name" .))) }}
  {{- end }}
{{- end }}
{{- if .Values.identity.providers }}
  {{- $_ := set $folders "identity" (append ($folders.identity | default list) (fromYaml "configMap: {name: carnax-identity}")) }}
{{- end }}
{{- /* The API server gives the keys of service accounts only to callers with a token. */}}
{{- $needsApiServer := false }}
{{- range .Values.identity.providers }}
  {{- $needsApiServer = or $needsApiServer .kubernetes }}
{{- end }}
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
{{- /* A standby has no frontends. */}}
{{- range $zone := eq .Values.standby.mode "none" | ternary ($frontend.zones | default (list "")) list }}
{{- $name := list "frontend" $zone | compact | join "-" }}
{{- $pod := dict "root" $ "part" (deepCopy $frontend) "program" "carnax-frontend" "labels" (dict "app" "carnax-frontend")
  "folders" $folders "needsApiServer" $needsApiServer }}
{{- if $zone }}
  {{- $_ := set $pod.labels "zone" $zone }}
  {{- $_ := set $pod.part.nodeSelector "topology.kubernetes.io/zone" $zone }}
{{- end }}
---
# Frontends have no state. A stateful set gives them names, and restarts them one at a time.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: { app: carnax-frontend }
spec:
  serviceName: frontends
  {{- if $frontend.autoscaling.enabled }}
  {{- /* Without the current number, turning autoscaling on would first stop all frontends but one. */}}
  {{- with (lookup "apps/v1" "StatefulSet" $.Release.Namespace $name).spec }}
  replicas: {{ .replicas }}
  {{- end }}
  {{- else }}
  replicas: {{ $frontend.replicas }}
  {{- end }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ toJson $pod.labels }}
  template:
    metadata:
      {{- include "carnax.podMetadata" $pod | nindent 6 }}
    spec:
      # 5 s below, 10 s until Kafka clients know other frontends, and up to 30 s for requests (CARNAX_DRAIN_MS).
      terminationGracePeriodSeconds: 50
      {{- include "carnax.pod" $pod | nindent 6 }}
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
          {{- include "carnax.server" $pod | nindent 10 }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            {{- if $zone }}
            - { name: CARNAX_ZONE, value: {{ quote $zone }} }
            {{- else }}
            # Kubernetes 1.35 and later copy this label from the machine. Before, it is empty, and there are no zones.
            - name: CARNAX_ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            {{- end }}
            # Sandboxed containers cannot read their limit.
            - name: CARNAX_MEMORY_BYTES
              valueFrom: { resourceFieldRef: { resource: limits.memory, divisor: "1" } }
            - { name: CARNAX_LISTEN, value: "0.0.0.0:8080" }
            - { name: CARNAX_KAFKA_LISTEN, value: "0.0.0.0:9092" }
            - { name: CARNAX_KAFKA_ADVERTISE, value: "$(POD_NAME).frontends.$(POD_NAMESPACE).svc:9092" }
            # Returns large buffers to the system, and keeps small ones for reuse.
            - { name: MALLOC_MMAP_THRESHOLD_, value: "1048576" }
            - { name: MALLOC_TRIM_THRESHOLD_, value: "4194304" }
            {{- with $.Values.external.host }}
            - { name: CARNAX_KAFKA_EXTERNAL_LISTEN, value: "0.0.0.0:9094" }
            - { name: CARNAX_KAFKA_EXTERNAL_ADVERTISE, value: "{{ . }}:{{ $.Values.external.kafkaPort }}" }
            {{- end }}
            {{- if $folders.https }}
            - { name: CARNAX_HTTPS_CERT, value: /etc/carnax/https/tls.crt }
            - { name: CARNAX_HTTPS_KEY, value: /etc/carnax/https/tls.key }
            {{- end }}
            {{- if $folders.identity }}
            - { name: CARNAX_IDENTITY, value: /etc/carnax/identity/identity.json }
            {{- end }}
            {{- if $folders.sources }}
            - { name: CARNAX_MIRROR_SOURCES, value: /etc/carnax/sources }
            {{- end }}
            {{- include "carnax.env" $pod | indent 12 }}
          ports:
            - { name: http, containerPort: 8080 }
            - { name: kafka, containerPort: 9092 }
            - { name: kafka-external, containerPort: 9094 }
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 5
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 2
            failureThreshold: 150
          # Kafka clients stay with a frontend that hangs until it is killed. It would not react to SIGTERM.
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 3
            terminationGracePeriodSeconds: 1
          lifecycle:
            # New connections arrive until all machines have learned that this frontend stops.
            preStop: { exec: { command: [sleep, "5"] } }
          {{- with include "carnax.volumeMounts" $pod }}
          volumeMounts: {{- indent 12 . }}
          {{- end }}
      {{- with include "carnax.volumes" $pod }}
      volumes: {{- indent 8 . }}
      {{- end }}
{{- if $frontend.autoscaling.enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: StatefulSet, name: {{ $name }} }
  minReplicas: {{ $frontend.replicas }}
  maxReplicas: {{ $frontend.autoscaling.maxReplicas }}
  metrics:
    - type: Resource
      resource: { name: cpu, target: { type: Utilization, averageUtilization: {{ $frontend.autoscaling.cpuPercent }} } }
  behavior:
    # A frontend that stops sends its Kafka clients to the others.
    scaleDown: { policies: [{ type: Pods, value: 1, periodSeconds: 120 }] }
{{- end }}
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: frontend
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: carnax-frontend }
