{{- if .Values.auth.password }}
{{- $name := include "redoubt.name" . -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
stringData:
  password: {{ quote .Values.auth.password }}
  cluster-secret: {{ quote .Values.auth.clusterSecret }}
{{- end }}
