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
{{- range $i := until (int .Values.founders) }}
{{- if $i }},{{ end }}{{ add1 $i }}={{ $name }}-{{ $i }}.{{ $name }}-peers:16379
{{- end }}
{{- end }}

{{/* Refuses values that contradict each other, or that would be ignored. */}}
{{- define "redoubt.check" -}}
{{- if lt 0 (int .Values.replicas) | and (lt (int .Values.replicas) (int .Values.founders)) }}
{{- fail "replicas must be at least founders" }}
{{- end }}
{{- if lt 52 (include "redoubt.shards" . | splitList "," | last | len) }}
{{- fail "the name of the release is too long for the names of its shards" }}
{{- end }}
{{- with .Values.auth }}
{{- if and .existingSecret (or .password .clusterSecret) }}
{{- fail "auth.existingSecret excludes auth.password and auth.clusterSecret" }}
{{- else if ne (empty .password) (empty .clusterSecret) }}
{{- fail "set both auth.password and auth.clusterSecret, or neither" }}
{{- end }}
{{- end }}
{{- with .Values.archive }}
{{- if and .url .existingClaim }}
{{- fail "archive.url and archive.existingClaim exclude each other" }}
{{- else if and (not .url) (or .endpoint .region .existingSecret) }}
{{- fail "archive.endpoint, archive.region and archive.existingSecret need archive.url" }}
{{- else if and (not .url) (not .existingClaim) (or .keep .recipient .restoreTo) }}
{{- fail "archive.keep, archive.recipient and archive.restoreTo need archive.url or archive.existingClaim" }}
{{- else if and .identitySecret (not .restoreTo) }}
{{- fail "archive.identitySecret needs archive.restoreTo" }}
{{- else if and .restoreTo (not $.Values.founders) }}
{{- fail "archive.restoreTo needs founders, because only founders restore" }}
{{- end }}
{{- end }}
{{- if and .Values.serviceMonitor.enabled (not .Values.serviceMonitor.existingSecret) }}
{{- fail "Prometheus needs a password: set serviceMonitor.existingSecret" }}
{{- end }}
{{- end }}
