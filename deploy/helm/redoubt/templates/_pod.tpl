{{/* The fields that the pods of nodes and of hooks share. */}}
{{- define "redoubt.pod" -}}
enableServiceLinks: false # their variables would look like settings
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch # an archive has many files
  seccompProfile: {type: RuntimeDefault}
  {{- with .Values.supplementalGroups }}
  supplementalGroups: {{ toJson . }}
  {{- end }}
{{- range $field, $value := dict "nodeSelector" .Values.nodeSelector "tolerations" .Values.tolerations "imagePullSecrets" .Values.image.pullSecrets }}
{{- with $value }}
{{ dict $field . | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields that their containers share. */}}
{{- define "redoubt.container" -}}
image: {{ .Values.image.repository }}:{{ include "redoubt.text" .Values.image.tag }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The volumes with certificates, and with .Archive those of the archive. */}}
{{- define "redoubt.volumes" -}}
{{- range $use, $tls := .Values.tls }}
{{- with $tls.existingSecret }}
- {name: tls-{{ $use }}, secret: {secretName: {{ quote . }}}}
{{- end }}
{{- end }}
{{- with and .Archive .Values.archive.existingClaim }}
- {name: archive, persistentVolumeClaim: {claimName: {{ quote . }}}}
{{- end }}
{{- with and .Archive .Values.archive.identitySecret }}
- {name: identity, secret: {secretName: {{ quote . }}}}
{{- end }}
{{- end }}

{{/* The mounts of those volumes. */}}
{{- define "redoubt.mounts" -}}
{{- $paths := dict "tls-clients" "/tls/clients" "tls-peers" "/tls/peers" "archive" "/archive" "identity" "/restore" }}
{{- range include "redoubt.volumes" . | fromYamlArray }}
- {name: {{ .name }}, mountPath: {{ get $paths .name }}, readOnly: {{ hasKey . "secret" }}}
{{- end }}
{{- end }}

{{/* The spec of a pod that runs "redoubt rollout" with the arguments .Step. It gets a token only if .Account is set. */}}
{{- define "redoubt.hookPod" -}}
{{- $hook := dict "Own" "redoubt.hookEnv" "Archive" (eq (first .Step) "restore") "Values" .Values "Release" .Release -}}
restartPolicy: Never
automountServiceAccountToken: {{ not (empty .Account) }}
{{- with .Account | default .Values.serviceAccountName }}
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
    resources: # a namespace with a quota admits no pod without limits
      requests: {cpu: 10m, memory: 64Mi}
      limits: {{ get (.Values.resources | default dict) "limits" | default dict | toJson }}
    {{- with include "redoubt.mounts" $hook | trim }}
    volumeMounts: {{- nindent 6 . }}
    {{- end }}
{{- with include "redoubt.volumes" $hook | trim }}
volumes: {{- nindent 2 . }}
{{- end }}
{{- end }}

{{/* The labels of such a pod. The Services and the disruption budget must not select it. */}}
{{- define "redoubt.hookLabels" -}}
{{- merge (dict "app" (print (include "redoubt.name" .) "-rollout")) .Values.podLabels | toJson }}
{{- end }}

{{/* A Job with such a pod, which Helm runs at the .Events. Helm keeps a Job that has failed, and prints its log. */}}
{{- define "redoubt.hookJob" -}}
{{- $restores := eq (first .Step) "restore" -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "redoubt.name" . }}-{{ last .Step | trimPrefix "--" }}
  labels: {{ include "redoubt.hookLabels" . }}
  annotations:
    helm.sh/hook: {{ .Events }}
    helm.sh/hook-weight: {{ ternary "1" "2" $restores | quote }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  {{- if $restores }}
  activeDeadlineSeconds: 290 # a pod that starts late must not stop the cluster after Helm has given up
  {{- end }}
  template:
    metadata:
      labels: {{ include "redoubt.hookLabels" . }}
    spec: {{- include "redoubt.hookPod" . | nindent 6 }}
{{- end }}
