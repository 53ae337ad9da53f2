{{- include "redoubt.values" . }}
{{- /* A recovery needs all pods to start anew at once, which a rolling update does not do. So a hook
deletes the StatefulSets, and the upgrade creates them again. The right to do so lasts only while the hooks run. */}}
{{- if and .Values.hooks.enabled .Values.recovery }}
{{- $name := print (include "redoubt.name" .) "-restore" }}
{{- $account := .Values.serviceAccountName | default $name }} {{- /* the account of the nodes may have the pull secret */}}
{{- $hook := include "redoubt.hookMetadata" (list . (dict "helm.sh/hook" "pre-upgrade,pre-rollback")) | fromYaml }}
{{- $metadata := set $hook "name" $name | toJson }}
{{- $sets := include "redoubt.shards" . | splitList "," }}
{{- range untilStep (len $sets) 1024 1 }} {{- /* the shards that are younger than the token's time stop, too */}}
{{- $surplus := print (first $sets) "-shard" (add1 .) }}
{{- if not (lookup "v1" "Service" $.Release.Namespace $surplus) }}{{ break }}{{ end }} {{- /* it outlasts an interrupted restore */}}
{{- $sets = append $sets $surplus }}
{{- end }}
{{- /* During an upgrade, this marker exists only if the hooks were applied as ordinary objects. The Job then deletes
nothing, because nothing would create the StatefulSets again. */}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "redoubt.name" . }}-unordered
  {{- $marker := dict "helm.sh/hook" "post-delete" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
  {{- include "redoubt.metadata" (list . (print (include "redoubt.name" .) "-rollout") dict $marker) | nindent 2 }}
data: {unordered: "true"}
---
{{- if not .Values.serviceAccountName }}
apiVersion: v1
kind: ServiceAccount
metadata: {{ $metadata }}
---
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ $metadata }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: {{ toJson $sets }}
    verbs: [get, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ quote $account }}, namespace: {{ quote .Release.Namespace }}}
---
{{ include "redoubt.hookJob" (dict "Step" (list "restore") "Events" "pre-upgrade" "Account" $account "Values" .Values "Release" .Release) }}
---
{{ include "redoubt.hookJob" (dict "Step" (list "restore" "--refuse") "Events" "pre-rollback" "Account" $account "Values" .Values "Release" .Release) }}
{{- end }}
