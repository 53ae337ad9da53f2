{{- include "redoubt.values" . }}
{{- if and .Release.IsInstall (include "redoubt.emptyPassword" .) }}
{{- fail (printf "the password in the Secret %s is empty: set one, or auth.enabled=false" (include "redoubt.secret" .)) }}
{{- end }}
{{- if or .Values.auth.password .Values.auth.clusterSecret }}
{{- $name := include "redoubt.name" . -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "redoubt.metadata" (list . $name dict) | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep} # as the volumes are kept
stringData:
  {{- with .Values.auth.password }}
  {{ quote $.Values.auth.passwordKey }}: {{ quote . }}
  {{- end }}
  {{- with .Values.auth.clusterSecret }}
  {{ quote $.Values.auth.clusterSecretKey }}: {{ quote . }}
  {{- end }}
{{- end }}
