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
  {{- /* A halted cluster has no ready pod, and would block every drain. But an emptyDir does not outlive its pod. */}}
  {{- with .Values.podDisruptionBudget.unhealthyPodEvictionPolicy | default (and .Values.storage.enabled "AlwaysAllow") }}
  unhealthyPodEvictionPolicy: {{ . }}
  {{- end }}
  selector:
    matchLabels: {app: {{ $name }}}
{{- end }}
{{- end }}
{{- end }}
