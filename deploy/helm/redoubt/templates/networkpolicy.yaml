{{- include "redoubt.values" . }}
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
  {{- include "redoubt.metadata" (list . $name dict) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {app: {{ $name }}}
  policyTypes: [Ingress]
  ingress:
    - from: # the hooks and the nodes, on all ports
        - podSelector:
            matchLabels: {app: {{ include "redoubt.name" . }}-rollout}
        {{- range include "redoubt.shards" . | splitList "," }}
        - podSelector:
            matchLabels: {app: {{ . }}}
        {{- end }}
    {{- with .Values.networkPolicy.from }}
    - ports: [{{ range $port, $_ := include "redoubt.clientPorts" $ | fromYaml }}{port: {{ $port }}}, {{ end }}{port: http}] # clients and Prometheus
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
