apiVersion: v1
kind: ConfigMap
metadata:
  name: carnax
data:
  {{- range $name, $value := include "carnax.settings" . | fromJson }}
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
{{- with .Values.objectStore.ca }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: carnax-store-ca
data:
  ca.crt: {{ quote . }}
{{- end }}
