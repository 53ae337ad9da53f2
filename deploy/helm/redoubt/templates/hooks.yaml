{{- include "redoubt.values" . }}
{{- if .Values.hooks.enabled -}}
{{ include "redoubt.hookJob" (dict "Step" (list "prepare") "Events" "pre-upgrade,pre-rollback" "Account" "" "Values" .Values "Release" .Release) }}
---
{{ include "redoubt.hookJob" (dict "Step" (list "finish") "Events" "post-install,post-upgrade,post-rollback" "Account" "" "Values" .Values "Release" .Release) }}
---
apiVersion: v1
kind: Pod # "helm test --logs" cannot show the log of a Job
metadata:
  name: {{ include "redoubt.name" . }}-check
  {{- $hook := merge (dict "helm.sh/hook" "test") .Values.hooks.podAnnotations }}
  {{- if .Values.hooks.keepTestPod }}
  {{- $_ := set $hook "helm.sh/hook-delete-policy" "before-hook-creation" }}
  {{- end }}
  {{- include "redoubt.hookMetadata" (list . $hook) | nindent 2 }}
spec: {{- include "redoubt.hookPod" (dict "Step" (list "check") "Account" "" "Values" .Values "Release" .Release) | nindent 2 }}
{{- end }}
