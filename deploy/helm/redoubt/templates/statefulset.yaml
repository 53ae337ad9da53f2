{{- include "redoubt.values" . }}
{{- $scheme := include "redoubt.onlyTLS" . | empty | ternary "HTTP" "HTTPS" }}
{{- range $index, $name := include "redoubt.shards" . | splitList "," }}
{{- with $ }}
{{- if $index }}
---
{{- end }}
{{- $shard := dict "Name" $name "Own" "redoubt.nodeEnv" "Archive" true "Values" .Values "Release" .Release }}
{{- $_ := set $shard "Limit" (include "redoubt.podsPerMachine" $shard) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
  annotations: {redoubt/pods-per-machine: {{ quote $shard.Limit }}}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .Values.replicas }}
  minReadySeconds: {{ int .Values.minReadySeconds }}
  podManagementPolicy: Parallel # no pod of a new cluster is ready until all have met
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels: {{- merge (dict "app" $name) .Values.podLabels | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      terminationGracePeriodSeconds: {{ add .Values.stopWaitSeconds 30 }}
      automountServiceAccountToken: false
      {{- include "redoubt.pod" . | nindent 6 }}
      topologySpreadConstraints: {{- include "redoubt.spread" $shard | nindent 8 }}
      {{- range $field := list "serviceAccountName" "affinity" }}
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
          lifecycle: # keeps serving until the pod is removed from the Services
            preStop: {sleep: {seconds: 5}}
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
          startupProbe: # a new node first waits until the cluster admits it
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe: # a node with a full disk still serves reads and deletes
            httpGet: {path: "/readyz?exclude=space&exclude=shard", port: http, scheme: {{ $scheme }}}
            periodSeconds: 5
          livenessProbe: # ignores corruption, which a restart does not repair
            httpGet: {path: "/healthz?exclude=state", port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            terminationGracePeriodSeconds: 30
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: auth, mountPath: /auth, readOnly: true}
            {{- with include "redoubt.mounts" $shard | trim }}
            {{- nindent 12 . }}
            {{- end }}
      volumes:
        - {name: auth, secret: {secretName: {{ include "redoubt.secret" . | quote }}, defaultMode: 288}} # 0440
        {{- with include "redoubt.volumes" $shard | trim }}
        {{- nindent 8 . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
{{- end }}
{{- end }}
