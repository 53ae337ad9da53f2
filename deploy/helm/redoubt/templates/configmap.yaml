{{- include "redoubt.values" . }}
{{- range $index, $name := include "redoubt.shards" . | splitList "," }}
{{- with $ }}
{{- if $index }}
---
{{- end }}
apiVersion: v1
kind: ConfigMap # for settings that matter only at the start of a pod, so that a change restarts no pod
metadata:
  name: {{ $name }}-start
  {{- include "redoubt.metadata" (list . $name dict) | nindent 2 }}
data:
  FOUNDERS: {{ include "redoubt.founders" (dict "Name" $name "Values" .Values) | quote }}
  # List every replica. The headless name omits pods that have no address at present, and those may have the data.
  PEERS: {{ range until (int .Values.replicas) }}{{ $name }}-{{ . }}.{{ $name }}-peers:{{ include "redoubt.port" $ }},{{ end }}{{ $name }}-peers:{{ include "redoubt.port" $ }}
  {{- with .Values.recovery }}
  REDOUBT_RECOVERY: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}
