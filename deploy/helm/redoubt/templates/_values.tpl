{{/* Completes and checks the values. Each template begins with it, because "helm upgrade --reuse-values" ignores values.yaml, and
so lacks all values that the chart of the running release did not have. */}}
{{- define "redoubt.values" -}}
{{- include "redoubt.fill" (list .Values (dict "installation" "" "maxClusterVersion" 0 "podsPerMachine" 0 "supplementalGroups" list)) }}
{{- include "redoubt.fill" (list .Values (dict "stopWaitSeconds" 270 "minReadySeconds" 30)) }}
{{- include "redoubt.fill" (list .Values.archive (dict "keep" "" "maxBytes" "" "restoreTo" "" "overwriteTo" "" "restoreWithout" "" "restoreOver" false "identitySecret" "")) }}
{{- include "redoubt.fill" (list .Values.tls.clients (dict "port" 6379 "keepPlain" false)) }}
{{- include "redoubt.check" . }}
{{- end }}

{{/* Gives the first map those keys of the second that it lacks. The function "merge" would also replace a 0. */}}
{{- define "redoubt.fill" -}}
{{- range $key, $default := last . }}
{{- if not (hasKey (first $) $key) }}
{{- $_ := set (first $) $key $default }}
{{- end }}
{{- end }}
{{- end }}

{{/* Refuses values that contradict each other, or that would be ignored. */}}
{{- define "redoubt.check" -}}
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
{{- else if and (not .url) (not .existingClaim) (or .keep .maxBytes .recipient .restoreTo .overwriteTo) }}
{{- fail "archive.keep, archive.maxBytes, archive.recipient, archive.restoreTo and archive.overwriteTo need archive.url or archive.existingClaim" }}
{{- else if and .identitySecret (not .restoreTo) (not .overwriteTo) }}
{{- fail "archive.identitySecret needs archive.restoreTo or archive.overwriteTo" }}
{{- else if and .restoreOver (not .restoreTo) }}
{{- fail "archive.restoreOver needs archive.restoreTo" }}
{{- else if and (or .restoreTo .overwriteTo) (not $.Values.founders) }}
{{- fail "a restore needs founders, because only founders restore" }}
{{- end }}
{{- end }}
{{- with .Values.tls.clients }}
{{- if and .existingSecret .keepPlain (eq (int .port) 6379) }}
{{- fail "tls.clients.keepPlain needs another port for TLS: set tls.clients.port=6380" }}
{{- end }}
{{- end }}
{{- if and .Values.serviceMonitor.enabled (not .Values.serviceMonitor.existingSecret) }}
{{- fail "Prometheus needs a password: set serviceMonitor.existingSecret" }}
{{- end }}
{{- end }}
