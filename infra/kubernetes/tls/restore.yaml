# Generated from infra/chart by infra/scripts/generate-manifests.sh. Do not edit.
---
apiVersion: batch/v1
kind: Job
metadata:
  name: restore
spec:
  # The first attempts can meet nodes that are still stopping. A restore can be repeated.
  backoffLimit: 3
  template:
    metadata:
      labels:
        app: carnax-restore
    spec:
      restartPolicy: Never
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
      containers:
        - name: restore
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
          args: ["restore","--voters=3"]
          env:
            - { name: CARNAX_NODE_LISTEN, value: "0.0.0.0:7001" }
            - { name: CARNAX_NODE_ADVERTISE, value: "metadata-0.metadata:7001" }
            - { name: CARNAX_NODE_DIR, value: /var/lib/carnax/metadata }
            - { name: CARNAX_TLS_CERT, value: /etc/carnax/cluster/tls.crt }
            - { name: CARNAX_TLS_KEY, value: /etc/carnax/cluster/tls.key }
            - { name: CARNAX_TLS_CA, value: /etc/carnax/cluster/ca.crt }
            - { name: CARNAX_TLS_CLUSTER, value: "carnax" }
          volumeMounts:
            - { name: data, mountPath: /var/lib/carnax }
            - { name: cluster, mountPath: /etc/carnax/cluster, readOnly: true }
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: data-metadata-0 }
        - name: cluster
          projected: { defaultMode: 0440, sources: [{"secret":{"name":"metadata-tls"}}] }
