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
    - {name: redis, port: 6379, targetPort: redis}
    - {name: sentinel, port: 26379, targetPort: sentinel}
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
    - {name: redis, port: 6379, targetPort: redis}
    - {name: sentinel, port: 26379, targetPort: sentinel}
{{- end }}
{{- end }}
