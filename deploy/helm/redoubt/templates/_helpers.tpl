{{/* The name of the StatefulSet and the Service. It ignores a dependency's alias: the name selects the volumes, and
a renderer without "lookup" cannot tell whether the release already has some. */}}
{{- define "redoubt.name" -}}
{{- .Values.fullnameOverride | default (include "redoubt.prefixed" (list .Release.Name .Values.nameOverride)) }}
{{- end }}

{{/* Joins a release name and a nameOverride. Kubernetes appends 11 characters in a label of at most 63. */}}
{{- define "redoubt.prefixed" -}}
{{- $suffix := last . | default "redoubt" }}
{{- contains $suffix (first .) | ternary (first .) (print (first .) "-" $suffix) | trunc 52 | trimSuffix "-" }}
{{- end }}

{{/* The default installation, which differs between the clusters of one release. */}}
{{- define "redoubt.installation" -}}
{{- $name := include "redoubt.name" . -}}
$(NAMESPACE)/{{ .Release.Name }}
{{- if ne $name (include "redoubt.prefixed" (list .Release.Name "")) }}/{{ $name }}{{ end }}
{{- end }}

{{/* Takes the context, the label "app", and extra labels. Selectors are immutable, and use only "app". */}}
{{- define "redoubt.labels" -}}
{{- $root := first . }}
{{- $name := $root.Values.nameOverride | default "redoubt" }}
{{- $standard := dict "app.kubernetes.io/name" $name "app.kubernetes.io/instance" $root.Release.Name }}
{{- merge (dict "app" (index . 1)) (last .) $root.Values.commonLabels $standard | toYaml }}
{{- end }}

{{/* An object's labels, annotations and namespace, from the same arguments and any maps of annotations.
Only "helm template | kubectl apply" needs the namespace, and a lookup finds nothing there. In a release record that was
copied to another namespace, it would make Helm change or delete the original. "default" is left to kubectl, because
"helm template" reports it when given no namespace, and the running release may be elsewhere. */}}
{{- define "redoubt.metadata" -}}
{{- $root := first . -}}
{{- $namespace := $root.Release.Namespace -}}
labels: {{- include "redoubt.labels" (slice . 0 3) | nindent 2 }}
{{- $annotations := dict }}
{{- range append (slice . 3) $root.Values.commonAnnotations }}
{{- $_ := merge $annotations . }}
{{- end }}
{{- with $annotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- if not (or $root.Values.hooks.enabled (eq $namespace "default") (lookup "v1" "ConfigMap" $namespace "kube-root-ca.crt")) }}
namespace: {{ quote $namespace }}
{{- end }}
{{- end }}

{{/* Overlays the first map with the second, in which null removes a key. "merge" would ignore false and 0. */}}
{{- define "redoubt.overlay" -}}
{{- $all := first . }}
{{- range $key, $value := last . }}
{{- $all = kindIs "invalid" $value | ternary (omit $all $key) (set $all $key $value) }}
{{- end }}
{{- toYaml $all }}
{{- end }}

{{/* A registry in image.repository wins over the global one, which a parent may set for other charts' images. */}}
{{- define "redoubt.image" -}}
{{- $repository := .Values.image.repository }}
{{- $path := trimPrefix "registry.example/" $repository }}
{{- with and (not (regexMatch "^([^/]*[.:][^/]*|localhost)/" $path)) (get .Values.global "imageRegistry") }}
{{- $repository = print (trimSuffix "/" .) "/" $path }}
{{- end }}
{{- $repository }}{{ with .Values.image.digest }}@{{ . }}{{ else }}:{{ include "redoubt.text" .Values.image.tag }}{{ end }}
{{- end }}

{{/* The chart's pull secrets and the global ones, which parent charts give either as names or as references. */}}
{{- define "redoubt.pullSecrets" -}}
{{- $all := .Values.image.pullSecrets }}
{{- $global := get .Values.global "imagePullSecrets" }}
{{- range kindIs "slice" $global | ternary $global (list $global) | compact }}
{{- with kindIs "map" . | ternary . (dict "name" .) | dig "name" "" }}
{{- $all = append $all (dict "name" (include "redoubt.text" .)) }}
{{- end }}
{{- end }}
{{- uniq $all | toYaml }}
{{- end }}

{{/* The quoted storage class of the StatefulSet .Name, if it has one. Kubernetes refuses to change it, and a parent may
have set the global one for other charts long ago. So that applies only if a lookup shows that the StatefulSet is new,
and has no volumes of another class. "helm template" finds nothing at all, not even the ConfigMap that every namespace
has. kube-system stands in for a namespace that Helm has yet to create. */}}
{{- define "redoubt.storageClass" -}}
{{- $namespace := .Release.Namespace }}
{{- $set := lookup "apps/v1" "StatefulSet" $namespace .Name }}
{{- $global := get .Values.global "storageClass" }}
{{- if .Values.storage.className }}
{{- quote .Values.storage.className }}
{{- else if $set }}
{{- range dig "spec" "volumeClaimTemplates" list $set }}
{{- if hasKey .spec "storageClassName" }}{{ quote .spec.storageClassName }}{{ end }}
{{- end }}
{{- else if and $global (kindIs "string" $global) }}
{{- if or (lookup "v1" "ConfigMap" $namespace "kube-root-ca.crt") (lookup "v1" "ConfigMap" "kube-system" "kube-root-ca.crt") }}
{{- $class := eq $global "-" | ternary "" $global }} {{- /* by convention, "-" turns provisioning off */}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $namespace (print "data-" .Name "-0") }}
{{- if dig "spec" "storageClassName" $class $claim | eq $class }}{{ quote $class }}{{ end }}
{{- end }}
{{- end }}
{{- end }}

{{/* The nodes' memory limit, if it is below the 512 MB that large commands need. */}}
{{- define "redoubt.smallMemory" -}}
{{- $limit := get .Values.resources "limits" | default dict | dig "memory" "" | default "" | include "redoubt.text" }}
{{- $unit := regexFind "[a-zA-Z]*$" $limit }}
{{- $units := dict "m" 0.001 "" 1 "k" 1e3 "Ki" 1024 "M" 1e6 "Mi" 1048576 "G" 1e9 "Gi" 1073741824 }}
{{- $bytes := dig $unit 1e12 $units | mulf (trimSuffix $unit $limit) }}
{{- if and $bytes (lt $bytes 512e6) }}{{ $limit }}{{ end }}
{{- end }}

{{- define "redoubt.secret" -}}
{{- .Values.auth.existingSecret | default (include "redoubt.name" .) }}
{{- end }}

{{- define "redoubt.clusterSecret" -}}
{{- .Values.auth.existingClusterSecret | default (include "redoubt.secret" .) }}
{{- end }}

{{/* Not empty if a password is required, and the renderer can see that the user's Secret holds an empty one. */}}
{{- define "redoubt.emptyPassword" -}}
{{- if and .Values.auth.enabled (not .Values.auth.password) }}
{{- $secret := lookup "v1" "Secret" .Release.Namespace (include "redoubt.secret" .) }}
{{- if not (dig "data" .Values.auth.passwordKey "unknown" $secret) }}true{{ end }}
{{- end }}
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
{{- range $i := until (int .Values.replicas | default .Values.founders | min .Values.founders | int) }}
{{- if $i }},{{ end }}{{ add1 $i }}={{ $name }}-{{ $i }}.{{ $name }}-peers:16379
{{- end }}
{{- end }}

{{/* A value as text. Helm reads the numbers of files and of earlier revisions as floats, which it would print with an exponent. */}}
{{- define "redoubt.text" -}}
{{- if kindIs "float64" . }}{{ int64 . }}{{ else }}{{ . }}{{ end }}
{{- end }}

{{/* Not empty if clients can connect only with TLS. */}}
{{- define "redoubt.onlyTLS" -}}
{{- if and .Values.tls.clients.existingSecret (not .Values.tls.clients.keepPlain) }}true{{ end }}
{{- end }}

{{/* The client port through which nodes and hooks talk to a node. */}}
{{- define "redoubt.port" -}}
{{- if include "redoubt.onlyTLS" . }}{{ int .Values.tls.clients.port }}{{ else }}6379{{ end }}
{{- end }}

{{/* The URL for clients. It omits the namespace, so that a copy of the Secret cannot lead to the original cluster.
Some clients take an empty user name literally, and none reads "+" as a space. */}}
{{- define "redoubt.url" -}}
{{- $password := urlquery .Values.auth.password | replace "+" "%20" -}}
redis{{ if include "redoubt.onlyTLS" . }}s{{ end }}://default:{{ $password }}@{{ include "redoubt.name" . }}:{{ include "redoubt.port" . }}
{{- end }}

{{/* The ports for clients by their names. During an update, a Service leads each name only to the pods that have it. */}}
{{- define "redoubt.clientPorts" -}}
{{- if eq (include "redoubt.port" .) "6379" }}
redis: 6379
sentinel: 26379
{{- end }}
{{- with .Values.tls.clients }}
{{- if and .existingSecret (ne (int .port) 6379) }}
tls: {{ int .port }}
tls-sentinel: {{ add .port 20000 }}
{{- end }}
{{- end }}
{{- end }}
