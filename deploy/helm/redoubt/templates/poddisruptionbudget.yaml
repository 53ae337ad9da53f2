{{- include "redoubt.values" . }}
{{- if .Values.podDisruptionBudget.enabled }}
{{- range $index, $name := include "redoubt.shards" . | splitList "," }}
{{- with $ }}
{{- if $index }}
---
{{- end }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- include "redoubt.metadata" (list . $name dict) | nindent 2 }}
spec:
  maxUnavailable: 1
  {{- with .Values.podDisruptionBudget.unhealthyPodEvictionPolicy }}
  unhealthyPodEvictionPolicy: {{ . }}
  {{- end }}
  selector:
    matchLabels: {app: {{ $name }}}
{{- end }}
{{- end }}
{{- end }}
