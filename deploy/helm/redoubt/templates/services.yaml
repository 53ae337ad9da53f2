{{- include "redoubt.values" . }}
{{- range $index, $name := include "redoubt.shards" . | splitList "," }}
{{- with $ }}
{{- if $index }}
---
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  labels: {app: {{ $name }}, app.kubernetes.io/component: peers}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must find each other before they are ready
  selector: {app: {{ $name }}}
  ports:
    {{- range $port, $number := include "redoubt.clientPorts" . | fromYaml }}
    - {name: {{ $port }}, port: {{ $number }}, targetPort: {{ $port }}}
    {{- end }}
    - {name: raft, port: 16379, targetPort: raft}
    - {name: http, port: 8080, targetPort: http}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }} # for clients: every node accepts every command
  labels: {app: {{ $name }}}
spec:
  selector: {app: {{ $name }}}
  ports:
    {{- range $port, $number := include "redoubt.clientPorts" . | fromYaml }}
    - {name: {{ $port }}, port: {{ $number }}, targetPort: {{ $port }}}
    {{- end }}
{{- end }}
{{- end }}
