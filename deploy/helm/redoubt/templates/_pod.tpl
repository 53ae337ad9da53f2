{{/* The fields that the pods of nodes and of hooks share. */}}
{{- define "redoubt.pod" -}}
enableServiceLinks: false # their variables would look like settings
{{- $security := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- $_ := set $security "fsGroupChangePolicy" "OnRootMismatch" }} {{- /* an archive has many files */}}
{{- if .Values.fixedUser }}
{{- $_ := merge $security (dict "runAsUser" 65532 "fsGroup" 65532) }}
{{- end }}
{{- with .Values.supplementalGroups }}
{{- $_ := set $security "supplementalGroups" . }}
{{- end }}
securityContext: {{- include "redoubt.overlay" (list $security .Values.podSecurityContext) | nindent 2 }}
{{- $pullSecrets := include "redoubt.pullSecrets" . | fromYamlArray }}
{{- range $field, $value := dict "nodeSelector" .Values.nodeSelector "tolerations" .Values.tolerations "imagePullSecrets" $pullSecrets }}
{{- with $value }}
{{ dict $field . | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields that their containers share. */}}
{{- define "redoubt.container" -}}
image: {{ include "redoubt.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- $security := dict "allowPrivilegeEscalation" false "capabilities" (dict "drop" (list "ALL")) }}
securityContext: {{- include "redoubt.overlay" (list $security .Values.securityContext) | nindent 2 }}
{{- end }}

{{/* A node's default probes. */}}
{{- define "redoubt.probes" -}}
{{- $scheme := include "redoubt.onlyTLS" . | empty | ternary "HTTP" "HTTPS" -}}
startupProbe: # a new node first waits until the cluster admits it
  httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 300
readinessProbe: # a node with a full disk still serves reads and deletes
  httpGet: {path: "/readyz?exclude=space&exclude=shard", port: http, scheme: {{ $scheme }}}
  periodSeconds: 5
  timeoutSeconds: 5
livenessProbe: # ignores corruption, which a restart does not repair
  httpGet: {path: "/healthz?exclude=state", port: http, scheme: {{ $scheme }}}
  periodSeconds: 10
  timeoutSeconds: 5
  terminationGracePeriodSeconds: 30
{{- end }}

{{/* The volumes that nodes and hooks share. Only nodes get the extra ones, and those for the archive. */}}
{{- define "redoubt.volumes" -}}
{{- range $use, $tls := .Values.tls }}
{{- with $tls.existingSecret }}
- {name: tls-{{ $use }}, secret: {secretName: {{ quote . }}, optional: {{ eq (get $ "Step") "prepare" }}}}
{{- end }}
{{- end }}
{{- $needsTmp := get .Values.securityContext "readOnlyRootFilesystem" }}
{{- $needsTmp = or $needsTmp (not .Values.fixedUser) (hasKey .Values.podSecurityContext "runAsUser") }}
{{- range .Values.extraVolumeMounts }}
{{- $needsTmp = and $needsTmp (ne .mountPath "/tmp") }}
{{- end }}
{{- if $needsTmp }} {{- /* backups are verified in /tmp, which belongs to the image's user */}}
- {name: redoubt-tmp, emptyDir: {}}
{{- end }}
{{- if .IsNode }}
{{- range .Values.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- with .Values.archive.existingClaim }}
- {name: archive, persistentVolumeClaim: {claimName: {{ quote . }}}}
{{- end }}
{{- with .Values.archive.identitySecret }}
- {name: identity, secret: {secretName: {{ quote . }}}}
{{- end }}
{{- end }}
{{- end }}

{{/* The mounts of those volumes. */}}
{{- define "redoubt.mounts" -}}
{{- $paths := dict "tls-clients" "/tls/clients" "tls-peers" "/tls/peers" "archive" "/archive" "identity" "/restore" }}
{{- $_ := set $paths "redoubt-tmp" "/tmp" }}
{{- range .Values.extraVolumes }}
{{- $_ := unset $paths .name }}
{{- end }}
{{- $volumes := list }}
{{- range include "redoubt.volumes" . | fromYamlArray }}
{{- $volumes = append $volumes .name }}
{{- if hasKey $paths .name }}
- {name: {{ .name }}, mountPath: {{ get $paths .name }}, readOnly: {{ hasKey . "secret" }}}
{{- end }}
{{- end }}
{{- range .Values.extraVolumeMounts }}
{{- if or $.IsNode (has .name $volumes) }}
- {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{/* The spec of a pod that runs "redoubt rollout" with the arguments .Step. It gets a token only if .Account is set. */}}
{{- define "redoubt.hookPod" -}}
{{- $hook := dict "Own" "redoubt.hookEnv" "IsNode" false "Step" (first .Step) "Values" .Values "Release" .Release }}
{{- $account := .Values.serviceAccountName }}
{{- if and $account (eq $hook.Step "prepare") (not (lookup "v1" "ServiceAccount" .Release.Namespace $account)) }}
{{- $account = "" }} {{- /* the upgrade may be about to create it */}}
{{- end -}}
restartPolicy: Never
automountServiceAccountToken: {{ not (empty .Account) }}
{{- with coalesce .Account .Values.hooks.serviceAccountName $account }}
serviceAccountName: {{ quote . }}
{{- end }}
{{ include "redoubt.pod" . }}
{{- with get (.Values.affinity | default dict) "nodeAffinity" }}
affinity: {nodeAffinity: {{ toJson . }}}
{{- end }}
containers:
  - name: rollout
    {{- include "redoubt.container" . | nindent 4 }}
    env: {{- include "redoubt.env" $hook | nindent 6 }}
    args:
      - rollout
      {{- toYaml .Step | nindent 6 }}
      - --name={{ include "redoubt.name" . }}
      - --replicas={{ .Values.replicas }}
      - --shards={{ .Values.shards }}
      - --port={{ include "redoubt.port" . }}
    terminationMessagePolicy: FallbackToLogsOnError
    {{- /* A quota admits only pods with a limit on each resource that it covers, as the nodes must have. */}}
    {{- $limits := dict "memory" "256Mi" }}
    {{- range $resource, $limit := dict "cpu" "200m" "ephemeral-storage" "256Mi" }}
    {{- if hasKey (get $.Values.resources "limits" | default dict) $resource }}
    {{- $_ := set $limits $resource $limit }}
    {{- end }}
    {{- end }}
    {{- $resources := dict "requests" (dict "cpu" "10m" "memory" "64Mi") "limits" $limits }}
    resources: {{- include "redoubt.overlay" (list $resources .Values.hooks.resources) | nindent 6 }}
    {{- with include "redoubt.mounts" $hook | trim }}
    volumeMounts: {{- nindent 6 . }}
    {{- end }}
{{- with include "redoubt.volumes" $hook | trim }}
volumes: {{- nindent 2 . }}
{{- end }}
{{- end }}

{{/* Takes the context and a hook's annotations. The Services and the disruption budget must not select its labels. */}}
{{- define "redoubt.hookMetadata" -}}
{{- $root := first . }}
{{- $app := print (include "redoubt.name" $root) "-rollout" }}
{{- $policy := dict "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- include "redoubt.metadata" (list $root $app $root.Values.podLabels (last .) $root.Values.hooks.annotations $policy) }}
{{- end }}

{{/* A Job with such a pod, which Helm runs at the .Events. Helm keeps a Job that has failed, and prints its log. */}}
{{- define "redoubt.hookJob" -}}
{{- $restores := eq (first .Step) "restore" -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "redoubt.name" . }}-{{ last .Step | trimPrefix "--" }}
  {{- $hook := dict "helm.sh/hook" .Events "helm.sh/hook-weight" (ternary "1" "2" $restores) }}
  {{- include "redoubt.hookMetadata" (list . (set $hook "helm.sh/hook-output-log-policy" "hook-failed")) | nindent 2 }}
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  {{- if $restores }}
  activeDeadlineSeconds: 290 # a pod that starts late must not stop the cluster after Helm has given up
  {{- end }}
  template:
    metadata:
      {{- $app := print (include "redoubt.name" .) "-rollout" }}
      labels: {{- include "redoubt.labels" (list . $app .Values.podLabels) | nindent 8 }}
      annotations: {{ toJson .Values.hooks.podAnnotations }}
    spec: {{- include "redoubt.hookPod" . | nindent 6 }}
{{- end }}
