{{- $monitoring := .Values.monitoring }}
{{- if $monitoring.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: carnax-metadata
  labels: {{ toJson $monitoring.labels }}
spec:
  # The alerts and the dashboard expect jobs whose names begin with carnax.
  jobLabel: app
  selector:
    matchLabels: { app: carnax-metadata }
  endpoints:
    - port: http
      {{- if .Values.tls.betweenServers }}
      scheme: https
      tlsConfig:
        serverName: node.{{ .Release.Namespace }}.carnax.internal
        ca:
          secret: { name: metadata-tls, key: ca.crt }
      {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: carnax-frontend
  labels: {{ toJson $monitoring.labels }}
spec:
  jobLabel: app
  # Only one of the services, or each frontend would be counted several times.
  selector:
    matchLabels: { app: carnax-frontend, service: headless }
  endpoints:
    - port: http
      authorization:
        credentials: { name: {{ quote $monitoring.tokenSecret }}, key: token }
      {{- if .Values.tls.clients }}
      scheme: https
      tlsConfig:
        serverName: carnax.{{ .Release.Namespace }}.svc
        ca:
          secret: { name: carnax-tls, key: ca.crt }
      {{- end }}
{{- if eq .Values.standby.mode "follow" }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: carnax-standby
  labels: {{ toJson $monitoring.labels }}
spec:
  jobLabel: app
  selector:
    matchLabels: { app: carnax-standby }
  endpoints:
    - port: http
{{- end }}
{{- end }}
{{- if $monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: carnax
  labels: {{ toJson $monitoring.labels }}
spec:
  {{- .Files.Get "alerts.yaml" | nindent 2 }}
{{- end }}
