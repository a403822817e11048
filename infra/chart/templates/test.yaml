{{- if eq .Values.standby.mode "none" }}
{{- $pod := dict "root" . "part" .Values.frontend "program" "carnax" }}
apiVersion: v1
kind: Pod
metadata:
  name: carnax-test
  annotations: { helm.sh/hook: test }
spec:
  restartPolicy: Never
  {{- include "carnax.pod" $pod | nindent 2 }}
  containers:
    - name: doctor
      {{- include "carnax.container" $pod | nindent 6 }}
      args: [doctor]
      resources:
        requests: { cpu: 10m, memory: 128Mi }
        limits: { memory: 128Mi }
      env:
        - { name: CARNAX_ENDPOINT, value: "{{ .Values.tls.clients | ternary "https" "http" }}://carnax.{{ .Release.Namespace }}.svc:8080" }
        - name: CARNAX_TOKEN
          {{ include "carnax.adminToken" . }}
  {{- if .Values.tls.clients }}
        - { name: CARNAX_CA_FILE, value: /etc/carnax/ca.crt }
      volumeMounts:
        - { name: ca, mountPath: /etc/carnax, readOnly: true }
  volumes:
    - name: ca
      secret: { secretName: carnax-tls, items: [{ key: ca.crt, path: ca.crt }] }
  {{- end }}
{{- end }}
