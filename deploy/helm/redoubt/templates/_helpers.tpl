{{/* The name of the StatefulSet and the Service. Kubernetes appends 11 characters to it in a label of at most 63. */}}
{{- define "redoubt.name" -}}
{{- contains "redoubt" .Release.Name | ternary .Release.Name (print .Release.Name "-redoubt") | trunc 52 | trimSuffix "-" }}
{{- end }}

{{- define "redoubt.secret" -}}
{{- .Values.auth.existingSecret | default (include "redoubt.name" .) }}
{{- end }}

{{- define "redoubt.serverName" -}}
{{- .Values.tls.clients.serverName | default (include "redoubt.name" .) }}
{{- end }}

{{/* The names of the StatefulSets of all shards, separated by commas. The home comes first. */}}
{{- define "redoubt.shards" -}}
{{- $name := include "redoubt.name" . }}
{{- range $i := until (int .Values.shards) }}
{{- if $i }},{{ $name }}-shard{{ add1 $i }}{{ else }}{{ $name }}{{ end }}
{{- end }}
{{- end }}

{{/* The value of --cluster for the StatefulSet .Name. */}}
{{- define "redoubt.founders" -}}
{{- $name := .Name }}
{{- range $i := until (int .Values.replicas | default .Values.founders | min .Values.founders | int) }}
{{- if $i }},{{ end }}{{ add1 $i }}={{ $name }}-{{ $i }}.{{ $name }}-peers:16379
{{- end }}
{{- end }}

{{/* A value as text. Helm reads the numbers of files and of earlier revisions as floats, which it would print with an exponent. */}}
{{- define "redoubt.text" -}}
{{- if kindIs "float64" . }}{{ int64 . }}{{ else }}{{ . }}{{ end }}
{{- end }}

{{/* Not empty if clients can connect only with TLS. */}}
{{- define "redoubt.onlyTLS" -}}
{{- if and .Values.tls.clients.existingSecret (not .Values.tls.clients.keepPlain) }}true{{ end }}
{{- end }}

{{/* The client port through which nodes and hooks talk to a node. */}}
{{- define "redoubt.port" -}}
{{- if include "redoubt.onlyTLS" . }}{{ int .Values.tls.clients.port }}{{ else }}6379{{ end }}
{{- end }}

{{/* The ports for clients by their names. During an update, a Service leads each name only to the pods that have it. */}}
{{- define "redoubt.clientPorts" -}}
{{- if eq (include "redoubt.port" .) "6379" }}
redis: 6379
sentinel: 26379
{{- end }}
{{- with .Values.tls.clients }}
{{- if and .existingSecret (ne (int .port) 6379) }}
tls: {{ int .port }}
tls-sentinel: {{ add .port 20000 }}
{{- end }}
{{- end }}
{{- end }}
