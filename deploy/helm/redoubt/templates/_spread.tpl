{{/* The most pods of the StatefulSet .Name that one machine may run. Without the value, it is the lowest limit under which all pods
of the running release can return to their machines. */}}
{{- define "redoubt.podsPerMachine" -}}
{{- $limit := int .Values.podsPerMachine }}
{{- if not $limit }}
{{- $limit = 1 }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace .Name }}
{{- $replicas := dig "spec" "replicas" 0 $set | default .Values.replicas | default 1 | int }}
{{- $machines := dict }}
{{- $unplaced := 0 }}
{{- range until $replicas }}
{{- with lookup "v1" "Pod" $.Release.Namespace (print $.Name "-" .) | dig "spec" "nodeName" "" }}
{{- $_ := set $machines . (dig . 0 $machines | add1) }}
{{- $limit = max $limit (get $machines .) }}
{{- else }}
{{- $unplaced = add1 $unplaced }}
{{- end }}
{{- end }}
{{- if and $set $unplaced }} {{- /* the volume of a pod that is absent may be bound to any machine */}}
{{- $limit = dig "metadata" "annotations" "redoubt/pods-per-machine" (add $limit $unplaced | min $replicas) $set | max $limit }}
{{- else if and (not $set) (ne .Name (include "redoubt.name" .)) }} {{- /* a new shard has no more machines than the home */}}
{{- $home := dict "Name" (include "redoubt.name" .) "Values" .Values "Release" .Release }}
{{- $limit = include "redoubt.podsPerMachine" $home | max $limit }}
{{- end }}
{{- end }}
{{- $limit }}
{{- end }}

{{/* The spread constraints for that .Limit. With more domains demanded than any cluster has, maxSkew limits the pods of each machine.
A required anti-affinity could not be relaxed for further replicas: the old pods would repel the new ones, for which the update waits. */}}
{{- define "redoubt.spread" -}}
{{- $own := dict "topologyKey" "kubernetes.io/hostname" "whenUnsatisfiable" "DoNotSchedule" }}
{{- $all := .Values.topologySpreadConstraints | default list }}
{{- $taken := false }}
{{- range $all }}
{{- $taken = or $taken (pick . "topologyKey" "whenUnsatisfiable" | deepEqual $own) }}
{{- end }}
{{- if not $taken }} {{- /* Kubernetes refuses two constraints of one kind */}}
{{- $selector := dict "matchLabels" (dict "app" .Name) }}
{{- $all = append $all (merge $own (dict "maxSkew" (int .Limit) "minDomains" 100000 "labelSelector" $selector)) }}
{{- end }}
{{- toYaml $all }}
{{- end }}
