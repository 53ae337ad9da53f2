{{- include "redoubt.values" . }}
{{- include "redoubt.checkRename" . }}
{{- include "redoubt.checkSecrets" . }}
{{- $pause := max 5 .Values.minReadySeconds }}
{{- range $index, $name := include "redoubt.shards" . | splitList "," }}
{{- with $ }}
{{- if $index }}
---
{{- end }}
{{- $shard := dict "Name" $name "Own" "redoubt.nodeEnv" "IsNode" true "Values" .Values "Release" .Release }}
{{- $_ := set $shard "Limit" (include "redoubt.podsPerMachine" $shard) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- $annotations := dict "redoubt/pods-per-machine" $shard.Limit }}
  {{- if not $index }}
  {{- $_ := set $annotations "redoubt/chart" (dir .Template.BasePath) }}
  {{- end }}
  {{- include "redoubt.metadata" (list . $name dict $annotations) | nindent 2 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .Values.replicas }}
  # Do not set minReadySeconds. Kubernetes 1.37 replaces all pods at once that have been ready for less than that.
  podManagementPolicy: Parallel # no pod of a new cluster is ready until all have met
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels: {{- include "redoubt.labels" (list . $name .Values.podLabels) | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      terminationGracePeriodSeconds: {{ add $pause .Values.stopWaitSeconds 25 }}
      automountServiceAccountToken: false
      {{- include "redoubt.pod" . | nindent 6 }}
      topologySpreadConstraints: {{- include "redoubt.spread" $shard | nindent 8 }}
      {{- range $field := list "serviceAccountName" "affinity" "priorityClassName" "initContainers" }}
      {{- with get $.Values $field }}
      {{- dict $field . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- if not .Values.affinity }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: {{ $name }}}
      {{- end }}
      containers:
        - name: redoubt
          {{- include "redoubt.container" . | nindent 10 }}
          lifecycle: # keeps serving until the Services have dropped this pod, and DNS has the one replaced before it
            preStop: {sleep: {seconds: {{ $pause }}}}
          envFrom: [{configMapRef: {name: {{ $name }}-start}}]
          env: {{- include "redoubt.env" $shard | nindent 12 }}
          args:
            {{- if .Values.founders }}
            - --cluster=$(FOUNDERS)
            {{- end }}
            - --join=$(PEERS)
            {{- if $index }}
            - --sharding
            - --shard-of={{ include "redoubt.name" . }}-peers:{{ include "redoubt.port" . }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            {{- range $port, $number := include "redoubt.clientPorts" . | fromYaml }}
            - {name: {{ $port }}, containerPort: {{ $number }}}
            {{- end }}
            - {name: raft, containerPort: 16379}
            - {name: http, containerPort: 8080}
          {{- range $probe, $default := include "redoubt.probes" . | fromYaml }}
          {{- $given := get $.Values $probe }}
          {{- if pick $given "exec" "tcpSocket" "grpc" }} {{- /* a probe has one handler */}}
          {{- $_ := unset $default "httpGet" }}
          {{- else if get $given "httpGet" }}
          {{- $_ := merge $given.httpGet $default.httpGet }}
          {{- end }}
          {{ $probe }}: {{- include "redoubt.overlay" (list $default $given) | nindent 12 }}
          {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- if .Values.auth.clusterSecretKey }}
            - {name: auth, mountPath: /auth, readOnly: true}
            {{- end }}
            {{- with include "redoubt.mounts" $shard | trim }}
            {{- nindent 12 . }}
            {{- end }}
        {{- with .Values.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        {{- if .Values.auth.clusterSecretKey }}
        - {name: auth, secret: {secretName: {{ include "redoubt.clusterSecret" . | quote }}, defaultMode: 288}} # 0440
        {{- end }}
        {{- if not .Values.storage.enabled }}
        - {name: data, emptyDir: {}}
        {{- end }}
        {{- with include "redoubt.volumes" $shard | trim }}
        {{- nindent 8 . }}
        {{- end }}
  {{- if .Values.storage.enabled }}
  {{- with .Values.storage.retentionPolicy }}
  persistentVolumeClaimRetentionPolicy: {{ toJson . }}
  {{- end }}
  volumeClaimTemplates: # immutable, so the common labels stay out
    - metadata:
        name: data
        {{- range $field := list "labels" "annotations" }}
        {{- with get $.Values.storage $field }}
        {{ $field }}: {{ toJson . }}
        {{- end }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with include "redoubt.storageClass" $shard }}
        storageClassName: {{ . }}
        {{- else }}
        {{- if get .Values.global "storageClass" }}
        # global.storageClass applies only if Helm can see that the volumes are new. Otherwise, set storage.className.
        {{- end }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
  {{- end }}
{{- end }}
{{- end }}
