{{- include "redoubt.values" . }}
{{- if .Values.serviceMonitor.enabled }}
{{- range $index, $name := include "redoubt.shards" . | splitList "," }}
{{- with $ }}
{{- if $index }}
---
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  {{- include "redoubt.metadata" (list . $name .Values.serviceMonitor.labels) | nindent 2 }}
spec:
  selector: # the headless Service also lists the pods that are not ready
    matchLabels: {app: {{ $name }}, app.kubernetes.io/component: peers}
  endpoints:
    - port: http
      interval: {{ .Values.serviceMonitor.interval }}
      basicAuth:
        username: {name: {{ quote .Values.serviceMonitor.existingSecret }}, key: username}
        password: {name: {{ quote .Values.serviceMonitor.existingSecret }}, key: password}
      {{- with and (include "redoubt.onlyTLS" .) .Values.tls.clients.existingSecret }}
      scheme: https
      tlsConfig:
        serverName: {{ include "redoubt.serverName" $ | quote }}
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
      {{- end }}
      relabelings: # the alerting rules expect one job per shard, whose name begins with "redoubt"
        - {targetLabel: job, replacement: redoubt/{{ .Release.Namespace }}/{{ $name }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- end }}
{{- end }}
