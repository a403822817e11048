{{/* The variables of all servers, as JSON. */}}
{{- define "carnax.settings" -}}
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
  "AWS_CA_BUNDLE" (and $store.ca "/etc/carnax/store-ca/ca.crt")
  "AWS_REGION" $store.region
  "AWS_ENDPOINT_URL_S3" $store.endpoint
  "CARNAX_PLAINTEXT_BETWEEN_MACHINES" (not (and .Values.tls.betweenServers .Values.tls.clients)) }}
{{- mergeOverwrite $settings .Values.settings | toJson }}
{{- end }}
