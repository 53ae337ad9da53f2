{{/* The variables of the template .Own, and then extraEnv. Kubernetes refuses two variables of one name. */}}
{{- define "redoubt.env" -}}
{{- $extra := dict }}
{{- range .Values.extraEnv }}
{{- $_ := set $extra .name true }}
{{- end }}
{{- $all := list }}
{{- range print (include "redoubt.commonEnv" .) "\n" (include .Own .) | fromYamlArray }}
{{- if not (hasKey $extra .name) }}
{{- $all = append $all . }}
{{- end }}
{{- end }}
{{- $step := get . "Step" }}
{{- range deepCopy .Values.extraEnv }}
{{- if eq $step "prepare" }} {{- /* the upgrade may be about to create the source */}}
{{- range pick (get . "valueFrom" | default dict) "secretKeyRef" "configMapKeyRef" }}
{{- $_ := set . "optional" true }}
{{- end }}
{{- end }}
{{- if not (and $step (eq .name "REDOUBT_CONFIG")) }} {{- /* only the nodes are sure to have that file */}}
{{- $all = append $all . }}
{{- end }}
{{- end }}
{{- if has $step (list "prepare" "restore") }} {{- /* last, so that $(NAME) expands */}}
{{- $args := join "\u001f" .Values.extraArgs }}
{{- if $args }}
{{- $all = append $all (dict "name" "REDOUBT_NODE_ARGS" "value" $args) }}
{{- end }}
{{- if not (or (contains "--installation" $args) (hasKey $extra "REDOUBT_INSTALLATION")) }}
{{- $all = append $all (dict "name" "REDOUBT_NODE_INSTALLATION" "value" "$(REDOUBT_INSTALLATION)") }}
{{- end }}
{{- if .Release.IsUpgrade }} {{- /* "helm template" may not know the namespace */}}
{{- $all = append $all (dict "name" "REDOUBT_RELEASE_NAMESPACE" "value" .Release.Namespace) }}
{{- $all = append $all (dict "name" "REDOUBT_POD_NAMESPACE" "value" "$(NAMESPACE)") }}
{{- end }}
{{- end }}
{{- toYaml $all }}
{{- end }}

{{/* The settings of a node of the StatefulSet .Name. They are variables rather than flags, so that subcommands in the pod see them. */}}
{{- define "redoubt.nodeEnv" -}}
{{- $host := print "$(POD)." .Name "-peers" -}}
- name: REDOUBT_MACHINE
  valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
{{- if .Values.auth.enabled }}
{{- range list "REDOUBT_REQUIREPASS" "REDOUBT_PASSWORD" }} {{- /* the latter is for subcommands in the pod */}}
- name: {{ . }}
  valueFrom: {secretKeyRef: {name: {{ include "redoubt.secret" $ | quote }}, key: {{ quote $.Values.auth.passwordKey }}}}
{{- end }}
{{- end }}
{{- with .Values.auth.clusterSecretKey }}
- {name: REDOUBT_CLUSTER_SECRET_FILE, value: /auth/{{ . }}} # a file follows the Secret without a restart
- {name: REDOUBT_SECRET_ROLLOVER, value: "true"}
{{- else }}
{{- if not .Values.tls.peers.existingSecret }}
- {name: REDOUBT_CLUSTER_SECRET, value: none}
{{- end }}
{{- end }}
- {name: REDOUBT_SELF_HEAL, value: "true"}
- {name: REDOUBT_STOP_WAIT, value: {{ int .Values.stopWaitSeconds }}s}
- {name: REDOUBT_DATA_DIR, value: /data}
- {name: REDOUBT_HTTP_LISTEN, value: "0.0.0.0:8080"}
- {name: REDOUBT_RAFT_LISTEN, value: "0.0.0.0:16379"}
- {name: REDOUBT_RAFT_ADVERTISE, value: "{{ $host }}:16379"}
{{- if include "redoubt.onlyTLS" . }}
- {name: REDOUBT_LISTEN, value: ""}
- {name: REDOUBT_HTTP_TLS, value: "true"}
{{- else }}
- {name: REDOUBT_LISTEN, value: "0.0.0.0:6379"}
- {name: REDOUBT_ADVERTISE, value: "{{ $host }}.$(NAMESPACE).svc:6379"}
{{- end }}
{{- with .Values.tls.clients }}
{{- if .existingSecret }}
- {name: REDOUBT_TLS_LISTEN, value: "0.0.0.0:{{ int .port }}"}
- {name: REDOUBT_TLS_ADVERTISE, value: "{{ $host }}.$(NAMESPACE).svc:{{ int .port }}"}
- {name: REDOUBT_TLS_AUTH_CLIENTS, value: {{ quote .authClients }}}
{{- end }}
{{- end }}
{{- with and (not .Values.hooks.enabled) .Values.recovery }} {{- /* a hook restarts only the shards that it names */}}
- {name: REDOUBT_RECOVERY, value: {{ quote . }}}
{{- end }}
{{- end }}

{{/* The settings of a hook, which may run before the Secret and the ConfigMap of its revision exist. */}}
{{- define "redoubt.hookEnv" -}}
{{- with and .Values.auth.enabled .Values.auth.passwordKey }}
- name: REDOUBT_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ include "redoubt.secret" $ | quote }}, key: {{ quote . }}, optional: true}}
{{- end }}
{{- with .Values.auth.clusterSecretKey }}
- name: REDOUBT_CLUSTER_SECRET
  valueFrom: {secretKeyRef: {name: {{ include "redoubt.clusterSecret" $ | quote }}, key: {{ quote . }}, optional: true}}
{{- end }}
- {name: REDOUBT_PATIENCE, value: {{ add 90 (max 30 .Values.minReadySeconds) }}s} # outlasts the stop of a pod
{{- if not .Values.storage.enabled }}
- {name: REDOUBT_EPHEMERAL, value: "true"}
{{- end }}
{{- if eq .Step "restore" }}
- name: REDOUBT_UNORDERED_HOOKS
  valueFrom: {configMapKeyRef: {name: {{ include "redoubt.name" . }}-unordered, key: unordered, optional: true}}
{{- end }}
{{- with .Values.recovery }}
- {name: REDOUBT_RECOVERY, value: {{ quote . }}}
{{- end }}
{{- end }}

{{/* The settings that nodes and hooks share. */}}
{{- define "redoubt.commonEnv" -}}
- name: POD
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
- {name: REDOUBT_INSTALLATION, value: {{ .Values.installation | default (include "redoubt.installation" .) | quote }}}
{{- if .Values.auth.enabled }}
- {name: REDOUBT_PASSWORD_REQUIRED, value: "true"}
{{- end }}
{{- with int .Values.maxClusterVersion }}
- {name: REDOUBT_MAX_CLUSTER_VERSION, value: {{ quote . }}}
{{- end }}
{{- if .Values.tls.clients.existingSecret }}
- {name: REDOUBT_TLS_CERT_FILE, value: /tls/clients/tls.crt}
- {name: REDOUBT_TLS_KEY_FILE, value: /tls/clients/tls.key}
- {name: REDOUBT_TLS_CA_CERT_FILE, value: /tls/clients/ca.crt}
{{- end }}
{{- if include "redoubt.onlyTLS" . }}
- {name: REDOUBT_TLS, value: "true"} # for --join and subcommands
- {name: REDOUBT_SNI, value: {{ include "redoubt.serverName" . | quote }}}
{{- end }}
{{- if .Values.tls.peers.existingSecret }}
- {name: REDOUBT_PEER_TLS, value: auto}
- {name: REDOUBT_PEER_TLS_CERT_FILE, value: /tls/peers/tls.crt}
- {name: REDOUBT_PEER_TLS_KEY_FILE, value: /tls/peers/tls.key}
- {name: REDOUBT_PEER_TLS_CA_CERT_FILE, value: /tls/peers/ca.crt}
{{- end }}
{{- with .Values.archive }}
{{- $location := empty .existingClaim | ternary .url "/archive" }}
{{- range $name, $value := dict "ARCHIVE" $location "ARCHIVE_KEEP" .keep "ARCHIVE_MAX_BYTES" .maxBytes "ARCHIVE_RECIPIENT" .recipient "S3_ENDPOINT" .endpoint "S3_REGION" .region }}
{{- with include "redoubt.text" (kindIs "invalid" $value | ternary "" $value) }}
- {name: REDOUBT_{{ $name }}, value: {{ quote . }}}
{{- end }}
{{- end }}
{{- if and $.IsNode .identitySecret }}
- {name: REDOUBT_RESTORE_IDENTITY, value: /restore/identity}
{{- end }}
{{- with $secret := and $.IsNode .existingSecret }}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
- name: {{ . }}
  valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: {{ . }}}}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
