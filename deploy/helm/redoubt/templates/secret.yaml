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
  {{- $keep := dict "helm.sh/resource-policy" "keep" }} {{- /* as the volumes are kept */}}
  {{- include "redoubt.metadata" (list . $name dict $keep) | nindent 2 }}
stringData:
  {{- with .Values.auth.password }}
  {{ quote $.Values.auth.passwordKey }}: {{ quote . }}
  {{- if not (has "url" (list $.Values.auth.passwordKey $.Values.auth.clusterSecretKey)) }}
  url: {{ include "redoubt.url" $ | quote }}
  {{- end }}
  {{- end }}
  {{- with .Values.auth.clusterSecret }}
  {{ quote $.Values.auth.clusterSecretKey }}: {{ quote . }}
  {{- end }}
{{- end }}
