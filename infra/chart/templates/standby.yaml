{{- $standby := .Values.standby }}
{{- $pod := dict "root" . "part" .Values.metadata "program" "carnax-metadata-node" "labels" (dict "app" "carnax-standby") "folders" dict }}
{{- if eq $standby.mode "follow" }}
apiVersion: v1
kind: Service
metadata:
  name: standby
  labels: { app: carnax-standby }
spec:
  clusterIP: None
  selector: { app: carnax-standby }
  ports:
    - { name: http, port: 7102 }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: standby
  labels: { app: carnax-standby }
spec:
  # Only one follower works at a time. Its progress is in the bucket.
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels: { app: carnax-standby }
  template:
    metadata:
      {{- include "carnax.podMetadata" $pod | nindent 6 }}
    spec:
      {{- include "carnax.pod" $pod | nindent 6 }}
      containers:
        - name: follower
          args: {{ concat (list "standby" "follow") $standby.followArguments | toJson }}
          {{- include "carnax.standby" $pod | nindent 10 }}
            - { name: CARNAX_STANDBY_HTTP_LISTEN, value: "0.0.0.0:7102" }
          ports:
            - { name: http, containerPort: 7102 }
          # Neither probe depends on the lag: a restart would not reduce it.
          readinessProbe:
            httpGet: { path: /readyz, port: http }
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            failureThreshold: 6
          {{- with include "carnax.volumeMounts" $pod }}
          volumeMounts: {{- indent 12 . }}
          {{- end }}
      {{- with include "carnax.volumes" $pod }}
      volumes: {{- indent 8 . }}
      {{- end }}
{{- if .Values.networkPolicy }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: standby
spec:
  podSelector:
    matchLabels: { app: carnax-standby }
  policyTypes: [Ingress]
  ingress:
    # Prometheus.
    - ports: [{ port: http }]
      from:
        - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: {{ .Values.monitoring.namespace | quote }} } }
{{- end }}
{{- else if eq $standby.mode "promote" }}
{{- $_ := set $pod "labels" (dict "app" "carnax-promotion") }}
# The stateful set finds this claim by its name.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-metadata-0
  labels: { app: carnax-metadata }
  annotations: { helm.sh/resource-policy: keep }
spec:
  accessModes: [ReadWriteOnce]
  resources: { requests: { storage: {{ .Values.metadata.storage.size | quote }} } }
  {{- with .Values.metadata.storage.className }}
  storageClassName: {{ quote . }}
  {{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: promotion
spec:
  # An interrupted promotion can be repeated.
  backoffLimit: 3
  template:
    metadata:
      {{- include "carnax.podMetadata" $pod | nindent 6 }}
    spec:
      restartPolicy: Never
      {{- include "carnax.pod" $pod | nindent 6 }}
      containers:
        - name: promotion
          args: {{ concat (list "standby" "promote" (print "--voters=" .Values.metadata.replicas)) $standby.promoteArguments | toJson }}
          {{- include "carnax.standby" $pod | nindent 10 }}
            - { name: CARNAX_NODE_LISTEN, value: "0.0.0.0:7001" }
            - { name: CARNAX_NODE_ADVERTISE, value: "metadata-0.metadata:7001" }
            - { name: CARNAX_NODE_DIR, value: /var/lib/carnax/metadata }
          volumeMounts:
            - { name: data, mountPath: /var/lib/carnax }
            {{- include "carnax.volumeMounts" $pod | indent 12 }}
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: data-metadata-0 }
        {{- include "carnax.volumes" $pod | indent 8 }}
{{- end }}
