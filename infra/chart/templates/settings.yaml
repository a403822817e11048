{{- $store := .Values.objectStore }}
{{- $nodes := list }}
{{- range until (int .Values.metadata.replicas) }}
  {{- $nodes = append $nodes (printf "metadata-%d.metadata:7001" .) }}
{{- end }}
{{- $settings := dict
  "CARNAX_BOOTSTRAP" (join "," $nodes)
  "CARNAX_METADATA" (join "," $nodes)
  "CARNAX_OBJECT_STORE" $store.url
  "CARNAX_S3_PATH_STYLE" $store.pathStyle
  "CARNAX_TOPIC_DEFAULT_DURABILITY" .Values.durability
  "AWS_REGION" $store.region
  "AWS_ENDPOINT_URL_S3" $store.endpoint
  "CARNAX_PLAINTEXT_BETWEEN_MACHINES" (not (and .Values.tls.betweenServers .Values.tls.clients)) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: carnax
data:
  {{- range $name, $value := mergeOverwrite $settings .Values.settings }}
  {{- /* An upgrade with --reuse-values lacks the values that are newer than its release. */}}
  {{- if not (kindIs "invalid" $value) }}
  {{- with kindIs "string" $value | ternary $value (toJson $value) }}
  {{ $name }}: {{ quote . }}
  {{- end }}
  {{- end }}
  {{- end }}
{{- with .Values.identity.providers }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: carnax-identity
data:
  identity.json: {{ dict "providers" . | toJson | quote }}
{{- end }}
