{{- if .Values.restore.enabled }}
{{- $pod := dict "root" . "part" .Values.metadata "program" "carnax-metadata-node" "labels" (dict "app" "carnax-restore") "folders" dict }}
{{- if .Values.tls.betweenServers }}
  {{- $_ := set $pod.folders "cluster" (fromYamlArray "[secret: {name: metadata-tls}]") }}
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: restore
spec:
  # The first attempts can meet nodes that are still stopping. A restore can be repeated.
  backoffLimit: 3
  template:
    metadata:
      {{- include "carnax.podMetadata" $pod | nindent 6 }}
    spec:
      restartPolicy: Never
      {{- include "carnax.pod" $pod | nindent 6 }}
      containers:
        - name: restore
          {{- include "carnax.server" $pod | nindent 10 }}
          args: {{ concat (list "restore" (print "--voters=" .Values.metadata.replicas)) .Values.restore.arguments | toJson }}
          env:
            - { name: CARNAX_NODE_LISTEN, value: "0.0.0.0:7001" }
            - { name: CARNAX_NODE_ADVERTISE, value: "metadata-0.metadata:7001" }
            - { name: CARNAX_NODE_DIR, value: /var/lib/carnax/metadata }
            {{- include "carnax.env" $pod | indent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/carnax }
            {{- include "carnax.volumeMounts" $pod | indent 12 }}
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: data-metadata-0 }
        {{- include "carnax.volumes" $pod | indent 8 }}
{{- end }}
