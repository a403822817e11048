{{/* What the pods have in common. `root` is the context of the chart, and `part` the values `metadata` or `frontend`. */}}

{{- define "carnax.podMetadata" -}}
labels:
  {{- merge (dict) .labels .part.podLabels | toYaml | nindent 2 }}
annotations:
  {{- /* Servers read their variables only at the start. A change of the number of nodes needs no restart. */}}
  {{- $settings := omit (include "carnax.settings" .root | fromJson) "CARNAX_BOOTSTRAP" "CARNAX_METADATA" }}
  {{- $checksum := list .root.Values.objectStore $settings | toJson | sha256sum }}
  {{- merge (dict "checksum/settings" $checksum) .part.podAnnotations | toYaml | nindent 2 }}
{{- end }}

{{- define "carnax.pod" -}}
serviceAccountName: {{ .root.Values.serviceAccount.name | quote }}
automountServiceAccountToken: {{ .needsApiServer | default false }}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 890
  runAsGroup: 890
  fsGroup: 890
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- with .root.Values.image.pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- range $field, $value := pick .part "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "carnax.container" -}}
{{- $image := .root.Values.image -}}
{{- $tag := coalesce .part.imageTag $image.tag .root.Chart.AppVersion -}}
image: "{{ list $image.registry "carnax" | compact | join "/" }}:{{ $tag }}"
command: [{{ .program }}]
imagePullPolicy: {{ $image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- define "carnax.server" -}}
{{ include "carnax.container" . }}
resources:
  requests: { cpu: {{ .part.cpu | quote }}, memory: {{ .part.memoryGiB }}Gi }
  limits: { memory: {{ .part.memoryGiB }}Gi }
envFrom:
  - configMapRef: { name: carnax }
  - secretRef: { name: {{ .root.Values.objectStore.secret | quote }}, optional: true }
{{- end }}

{{/* The last variables of a server. */}}
{{- define "carnax.env" -}}
{{- if .root.Values.tls.betweenServers }}
- { name: CARNAX_TLS_CERT, value: /etc/carnax/cluster/tls.crt }
- { name: CARNAX_TLS_KEY, value: /etc/carnax/cluster/tls.key }
- { name: CARNAX_TLS_CA, value: /etc/carnax/cluster/ca.crt }
- { name: CARNAX_TLS_CLUSTER, value: {{ .root.Release.Namespace | quote }} }
{{- end }}
{{- range .part.env }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* `folders` has the sources of each folder in /etc/carnax. Changes of their files reach running servers. */}}
{{- define "carnax.volumes" -}}
{{- range $name, $sources := .folders }}
- name: {{ $name }}
  projected: { defaultMode: 0440, sources: {{ toJson $sources }} }
{{- end }}
{{- if .root.Values.objectStore.ca }}
- { name: store-ca, configMap: { name: carnax-store-ca } }
{{- end }}
{{- range .part.volumes }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "carnax.volumeMounts" -}}
{{- range $name, $_ := .folders }}
- { name: {{ $name }}, mountPath: /etc/carnax/{{ $name }}, readOnly: true }
{{- end }}
{{- if .root.Values.objectStore.ca }}
- { name: store-ca, mountPath: /etc/carnax/store-ca, readOnly: true }
{{- end }}
{{- range .part.volumeMounts }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "carnax.adminToken" -}}
valueFrom: { secretKeyRef: { name: {{ .Values.adminToken.secret | default "admin-token" | quote }}, key: token } }
{{- end }}

{{/* A container with both buckets. It ends inside the list of its variables. */}}
{{- define "carnax.standby" -}}
{{- $primary := .root.Values.standby.primary -}}
{{ include "carnax.server" . }}
  - { prefix: CARNAX_PRIMARY_, secretRef: { name: {{ quote $primary.secret }}, optional: true } }
env:
  - { name: CARNAX_PRIMARY, value: {{ quote $primary.url }} }
  {{- range $name, $value := dict "AWS_REGION" $primary.region "AWS_ENDPOINT_URL" $primary.endpoint "S3_PATH_STYLE" $primary.pathStyle }}
  {{- with $value }}
  - { name: CARNAX_PRIMARY_{{ $name }}, value: {{ quote . }} }
  {{- end }}
  {{- end }}
  {{- range .part.env }}
  - {{ toJson . }}
  {{- end }}
{{- end }}
