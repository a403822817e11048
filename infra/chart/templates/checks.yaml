{{- /* Refusals that the schema cannot express. */}}
{{- if not .Values.objectStore.url }}
  {{- fail "objectStore.url is missing: expected a bucket, such as s3://bucket/prefix" }}
{{- end }}
{{- if and (eq .Values.tls.source "cert-manager") (not .Values.tls.issuerRef.name) }}
  {{- fail "tls.issuerRef.name is missing: cert-manager needs an issuer" }}
{{- end }}
{{- $isStandby := ne .Values.standby.mode "none" }}
{{- if and $isStandby (not .Values.standby.primary.url) }}
  {{- fail "standby.primary.url is missing: expected the bucket of the primary" }}
{{- end }}
{{- if and $isStandby .Values.restore.enabled }}
  {{- fail "restore.enabled needs standby.mode=none: use standby.mode=promote to make the standby a cluster" }}
{{- end }}

{{- /* A ready node is a voter of a working cluster. */}}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items }}
  {{- $name := .metadata.name }}
  {{- range .status.conditions }}
    {{- if and (regexMatch "^metadata-[0-9]+$" $name) (eq .type "Ready") (eq .status "True") }}
      {{- if $.Values.restore.enabled }}
        {{- fail (printf "%s is ready: restore.enabled would stop a working cluster" $name) }}
      {{- else if $isStandby }}
        {{- fail (printf "%s is ready: standby.mode would stop a working cluster" $name) }}
      {{- else if ge (trimPrefix "metadata-" $name | atoi) (int $.Values.metadata.replicas) }}
        {{- fail (printf "%s still votes: remove it with `carnax cluster remove` before you lower metadata.replicas" $name) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
