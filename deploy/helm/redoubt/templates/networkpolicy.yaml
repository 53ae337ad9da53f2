{{- if .Values.networkPolicy.enabled }}
{{- range $index, $name := include "redoubt.shards" . | splitList "," }}
{{- with $ }}
{{- if $index }}
---
{{- end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy # needs a network plugin that enforces network policies
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
spec:
  podSelector:
    matchLabels: {app: {{ $name }}}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: raft}, {port: redis}] # between the nodes, which join through the port for clients
      from:
        {{- range include "redoubt.shards" . | splitList "," }}
        - podSelector:
            matchLabels: {app: {{ . }}}
        {{- end }}
    {{- with .Values.networkPolicy.from }}
    - ports: [{port: redis}, {port: sentinel}, {port: http}] # clients and Prometheus
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
