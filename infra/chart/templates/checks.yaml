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

{{- $pods := (lookup "v1" "Pod" .Release.Namespace "").items }}

{{- /* New nodes refuse those before the previous release, so the first one would never become ready. */}}
{{- $previous := "0.7" }}
{{- range $pods }}
  {{- $version := (first .spec.containers).image | splitList ":" | last | trimPrefix "v" | regexFind `^[0-9]+\.[0-9]+` }}
  {{- if and (regexMatch "^metadata-[0-9]+$" .metadata.name) $version (semverCompare (print "<" $previous) ($version | default $previous)) }}
    {{- $problem := printf "%s runs version %s, but a rolling upgrade needs %s or later" .metadata.name $version $previous }}
    {{- $stop := printf "kubectl -n %s delete statefulset -l 'app in (carnax-metadata, carnax-frontend)' --cascade=foreground" $.Release.Namespace }}
    {{- fail (printf "%s: copy the bucket, stop all servers with `%s`, which keeps their volumes, and repeat the upgrade (docs/operate/kubernetes.md)" $problem $stop) }}
  {{- end }}
{{- end }}

{{- /* A ready node is a voter of a working cluster. */}}
{{- range $pods }}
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
