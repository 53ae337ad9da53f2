{{- include "redoubt.values" . -}}
{{ include "redoubt.hookJob" (dict "Step" (list "prepare") "Events" "pre-upgrade,pre-rollback" "Account" "" "Values" .Values "Release" .Release) }}
---
{{ include "redoubt.hookJob" (dict "Step" (list "finish") "Events" "post-install,post-upgrade,post-rollback" "Account" "" "Values" .Values "Release" .Release) }}
---
apiVersion: v1
kind: Pod # "helm test --logs" cannot show the log of a Job
metadata:
  name: {{ include "redoubt.name" . }}-check
  labels: {{ include "redoubt.hookLabels" . }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec: {{- include "redoubt.hookPod" (dict "Step" (list "check") "Account" "" "Values" .Values "Release" .Release) | nindent 2 }}
