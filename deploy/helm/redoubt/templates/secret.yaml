{{- include "redoubt.values" . }}
{{- if .Values.auth.password }}
{{- $name := include "redoubt.name" . -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
  annotations: {helm.sh/resource-policy: keep} # as the volumes are kept
stringData:
  password: {{ quote .Values.auth.password }}
  cluster-secret: {{ quote .Values.auth.clusterSecret }}
{{- end }}
