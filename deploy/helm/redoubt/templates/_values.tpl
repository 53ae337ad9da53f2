{{/* Completes and checks the values. Each template begins with it, because "helm upgrade --reuse-values" ignores values.yaml, and
so lacks all values that the chart of the running release did not have. */}}
{{- define "redoubt.values" -}}
{{- include "redoubt.fill" (list .Values (include "redoubt.defaults" . | fromYaml)) }}
{{- $_ := set .Values.auth "password" (include "redoubt.text" .Values.auth.password) }}
{{- include "redoubt.check" . }}
{{- end }}

{{/* The defaults of the values that an earlier chart lacks, or that null may remove. They must match values.yaml. */}}
{{- define "redoubt.defaults" -}}
{global: {}, nameOverride: "", fullnameOverride: "", installation: "", recovery: "", maxClusterVersion: 0,
 podsPerMachine: 0, stopWaitSeconds: 270, minReadySeconds: 30, commonLabels: {}, podLabels: {}, priorityClassName: "",
 commonAnnotations: {}, image: {digest: "", pullSecrets: []},
 resources: {}, fixedUser: true, supplementalGroups: [], podSecurityContext: {}, securityContext: {},
 extraArgs: [], extraEnv: [], extraVolumes: [], extraVolumeMounts: [], initContainers: [], sidecars: [],
 startupProbe: {}, readinessProbe: {}, livenessProbe: {},
 auth: {enabled: true, password: "", passwordKey: password, clusterSecretKey: cluster-secret,
   existingClusterSecret: ""},
 storage: {enabled: true, className: "", labels: {}, annotations: {}, retentionPolicy: {}},
 archive: {keep: "", maxBytes: "", identitySecret: ""},
 tls: {clients: {port: 6379, keepPlain: false}, peers: {existingSecret: ""}},
 service: {type: ClusterIP, annotations: {}, loadBalancerSourceRanges: []},
 hooks: {enabled: true, annotations: {}, podAnnotations: {}, resources: {}, serviceAccountName: "", keepTestPod: true},
 podDisruptionBudget: {enabled: true, unhealthyPodEvictionPolicy: ""},
 serviceMonitor: {labels: {}}, prometheusRule: {enabled: false, labels: {}}}
{{- end }}

{{/* Recursively adds to the first map the keys that only the second has. "merge" would also replace false and 0. */}}
{{- define "redoubt.fill" -}}
{{- range $key, $default := last . }}
{{- if kindIs "invalid" (index (first $) $key) }}
{{- $_ := set (first $) $key $default }}
{{- else if and $default (kindIs "map" $default) }}
{{- include "redoubt.fill" (list (get (first $) $key) $default) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Refuses an upgrade that would replace this chart's StatefulSet with an empty one under another name. */}}
{{- define "redoubt.checkRename" -}}
{{- $name := include "redoubt.name" . }}
{{- $self := dir .Template.BasePath }}
{{- if and .Release.IsUpgrade (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) }}
{{- $default := include "redoubt.prefixed" (list .Release.Name "") }}
{{- range lookup "apps/v1" "StatefulSet" .Release.Namespace "" | dig "items" list }}
{{- $old := .metadata.name }}
{{- $release := dig "annotations" "meta.helm.sh/release-name" "" .metadata }}
{{- $owner := dig "annotations" "redoubt/chart" "" .metadata }} {{- /* earlier charts have not recorded it */}}
{{- $names := $.Release.redoubtNames }}
{{- $isOrphan := and (or $owner (eq $old $default)) (not (hasKey $names $old)) (not (has $owner (values $names))) }}
{{- if and (eq $release $.Release.Name) (or (eq $owner $self) $isOrphan) }}
{{- $advice := printf "Set fullnameOverride=%s to keep the data, or delete that StatefulSet first" $old }}
{{- fail (printf "%s would replace %s, and start with empty volumes. %s" $name $old $advice) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Refuses an upgrade whose first pod would wait for a missing Secret. Only a parent chart could bring it along. */}}
{{- define "redoubt.checkSecrets" -}}
{{- if and .Chart.IsRoot (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "redoubt.name" .)) }}
{{- range list .Values.tls.clients .Values.tls.peers .Values.archive }}
{{- if and .existingSecret (not (lookup "v1" "Secret" $.Release.Namespace .existingSecret)) }}
{{- fail (printf "the Secret %s does not exist" .existingSecret) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Refuses values that contradict each other, or that would be ignored. */}}
{{- define "redoubt.check" -}}
{{- $longest := include "redoubt.shards" . | splitList "," | last }}
{{- if lt 52 (len $longest) }}
{{- fail (printf "the name %s is too long: a StatefulSet may have 52 characters" $longest) }}
{{- else if not (regexMatch "^[a-z]([-a-z0-9]*[a-z0-9])?$" $longest) }}
{{- fail (printf "%s must start with a letter, and contain only a-z, 0-9 and '-': set fullnameOverride" $longest) }}
{{- end }}
{{- with .Values.auth }}
{{- $sharesSecret := and .clusterSecretKey (not .existingClusterSecret) }}
{{- if and .existingSecret (or .password .clusterSecret) }}
{{- fail "auth.existingSecret excludes auth.password and auth.clusterSecret" }}
{{- else if and .password (not .enabled) }}
{{- fail "auth.enabled=false excludes auth.password" }}
{{- else if and .clusterSecret (not $sharesSecret) }}
{{- fail "auth.clusterSecret needs auth.clusterSecretKey, and excludes auth.existingClusterSecret" }}
{{- else if and .enabled $sharesSecret (ne (empty .password) (empty .clusterSecret)) }}
{{- fail "set both auth.password and auth.clusterSecret, or neither" }}
{{- end }}
{{- end }}
{{- if and (not .Values.replicas) (eq (get .Values.storage.retentionPolicy "whenScaled") "Delete") }}
{{- fail "replicas=0 would delete all volumes: set storage.retentionPolicy.whenScaled=Retain" }}
{{- end }}
{{- if and .Values.service.loadBalancerSourceRanges (ne .Values.service.type "LoadBalancer") }}
{{- fail "service.loadBalancerSourceRanges needs service.type=LoadBalancer" }}
{{- end }}
{{- if and .Values.prometheusRule.enabled (not .Values.serviceMonitor.enabled) }}
{{- fail "prometheusRule.enabled needs serviceMonitor.enabled" }}
{{- end }}
{{- range $key, $value := pick .Values.archive "restoreTo" "overwriteTo" "restoreWithout" "restoreOver" }}
{{- if $value }}
{{- $advice := "To rewind, run `redoubt recover --plan --at TIME` in a pod, and set recovery=TOKEN" }}
{{- fail (printf "archive.%s has been removed: clear it with --set archive.%s=\"\". %s" $key $key $advice) }}
{{- end }}
{{- end }}
{{- with .Values.archive }}
{{- if and .url .existingClaim }}
{{- fail "archive.url and archive.existingClaim exclude each other" }}
{{- else if and (not .url) (or .endpoint .region .existingSecret) }}
{{- fail "archive.endpoint, archive.region and archive.existingSecret need archive.url" }}
{{- else if and (not .url) (not .existingClaim) (or .keep .maxBytes .recipient) }}
{{- fail "archive.keep, archive.maxBytes and archive.recipient need archive.url or archive.existingClaim" }}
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
