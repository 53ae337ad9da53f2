{{/* The settings of a node of the StatefulSet .Name. They are variables rather than flags, so that subcommands in the pod see them, too,
and so that an older image starts although it does not know them all. */}}
{{- define "redoubt.env" -}}
{{- $peers := print .Name "-peers" -}}
- name: POD
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
- name: REDOUBT_REQUIREPASS
  valueFrom: {secretKeyRef: {name: {{ include "redoubt.secret" . | quote }}, key: password}}
- name: REDOUBT_PASSWORD # for subcommands such as "redoubt status" in the pod
  valueFrom: {secretKeyRef: {name: {{ include "redoubt.secret" . | quote }}, key: password}}
- name: REDOUBT_CLUSTER_SECRET
  valueFrom: {secretKeyRef: {name: {{ include "redoubt.secret" . | quote }}, key: cluster-secret}}
- {name: REDOUBT_SELF_HEAL, value: "true"}
- {name: REDOUBT_INSTALLATION, value: {{ .Values.installation | default (print "$(NAMESPACE)/" .Release.Name) | quote }}}
- {name: REDOUBT_DATA_DIR, value: /data}
- {name: REDOUBT_HTTP_LISTEN, value: "0.0.0.0:8080"}
- {name: REDOUBT_RAFT_LISTEN, value: "0.0.0.0:16379"}
- {name: REDOUBT_RAFT_ADVERTISE, value: "$(POD).{{ $peers }}:16379"}
{{- if .Values.tls.clients.existingSecret }}
- {name: REDOUBT_LISTEN, value: ""}
- {name: REDOUBT_TLS_LISTEN, value: "0.0.0.0:6379"}
- {name: REDOUBT_TLS_ADVERTISE, value: "$(POD).{{ $peers }}.$(NAMESPACE).svc:6379"}
- {name: REDOUBT_TLS_CERT_FILE, value: /tls/clients/tls.crt}
- {name: REDOUBT_TLS_KEY_FILE, value: /tls/clients/tls.key}
- {name: REDOUBT_TLS_CA_CERT_FILE, value: /tls/clients/ca.crt}
- {name: REDOUBT_TLS_AUTH_CLIENTS, value: {{ quote .Values.tls.clients.authClients }}}
- {name: REDOUBT_HTTP_TLS, value: "true"}
- {name: REDOUBT_TLS, value: "true"} # for --join and subcommands
- {name: REDOUBT_SNI, value: {{ include "redoubt.serverName" . | quote }}}
{{- else }}
- {name: REDOUBT_LISTEN, value: "0.0.0.0:6379"}
- {name: REDOUBT_ADVERTISE, value: "$(POD).{{ $peers }}.$(NAMESPACE).svc:6379"}
{{- end }}
{{- if .Values.tls.peers.existingSecret }}
- {name: REDOUBT_PEER_TLS, value: require}
- {name: REDOUBT_PEER_TLS_CERT_FILE, value: /tls/peers/tls.crt}
- {name: REDOUBT_PEER_TLS_KEY_FILE, value: /tls/peers/tls.key}
- {name: REDOUBT_PEER_TLS_CA_CERT_FILE, value: /tls/peers/ca.crt}
{{- end }}
{{- with .Values.archive }}
{{- $location := empty .existingClaim | ternary .url "/archive" }}
{{- range $name, $value := dict "ARCHIVE" $location "ARCHIVE_KEEP" .keep "ARCHIVE_RECIPIENT" .recipient "S3_ENDPOINT" .endpoint "S3_REGION" .region }}
{{- if $value }}
- {name: REDOUBT_{{ $name }}, value: {{ quote $value }}}
{{- end }}
{{- end }}
{{- if .identitySecret }}
- {name: REDOUBT_RESTORE_IDENTITY, value: /restore/identity}
{{- end }}
{{- with $secret := .existingSecret }}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
- name: {{ . }}
  valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: {{ . }}}}
{{- end }}
{{- end }}
{{- end }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}
