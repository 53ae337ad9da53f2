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
  {{- include "redoubt.metadata" (list . $name (dict "app.kubernetes.io/component" "peers")) | nindent 2 }}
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
  {{- include "redoubt.metadata" (list . $name dict .Values.service.annotations) | nindent 2 }}
spec:
  {{- if ne .Values.service.type "ClusterIP" }} {{- /* the default must not undo a type that was set with kubectl */}}
  type: {{ .Values.service.type }}
  {{- end }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {app: {{ $name }}}
  ports:
    {{- range $port, $number := include "redoubt.clientPorts" . | fromYaml }}
    - {name: {{ $port }}, port: {{ $number }}, targetPort: {{ $port }}}
    {{- end }}
{{- end }}
{{- end }}
