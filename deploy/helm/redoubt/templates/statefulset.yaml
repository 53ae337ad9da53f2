{{- include "redoubt.check" . }}
{{- $scheme := empty .Values.tls.clients.existingSecret | ternary "HTTP" "HTTPS" }}
{{- range $index, $name := include "redoubt.shards" . | splitList "," }}
{{- with $ }}
{{- if $index }}
---
{{- end }}
{{- $shard := dict "Name" $name "Values" .Values "Release" .Release }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .Values.replicas }}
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
      terminationGracePeriodSeconds: 30
      enableServiceLinks: false # their variables would look like settings
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch # an archive has many files
        seccompProfile: {type: RuntimeDefault}
      {{- range $field := list "serviceAccountName" "nodeSelector" "tolerations" "topologySpreadConstraints" "affinity" }}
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
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: redoubt
          image: {{ .Values.image.repository }}:{{ .Values.image.tag }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          lifecycle: # keeps serving until the pod is removed from the Services
            preStop: {sleep: {seconds: 5}}
          envFrom: [{configMapRef: {name: {{ $name }}-start}}]
          env: {{- include "redoubt.env" $shard | nindent 12 }}
          args:
            {{- if .Values.founders }}
            - --cluster={{ include "redoubt.founders" $shard }}
            {{- end }}
            - --join=$(PEERS)
            {{- if $index }}
            - --sharding
            - --shard-of={{ include "redoubt.name" . }}-peers:6379
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: sentinel, containerPort: 26379}
            - {name: raft, containerPort: 16379}
            - {name: http, containerPort: 8080}
          startupProbe: # a new node first waits until the cluster admits it
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe: # a node with a full disk still serves reads and deletes
            httpGet: {path: "/readyz?exclude=space", port: http, scheme: {{ $scheme }}}
            periodSeconds: 5
          livenessProbe: # ignores corruption, which a restart does not repair
            httpGet: {path: "/healthz?exclude=state", port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- if .Values.archive.existingClaim }}
            - {name: archive, mountPath: /archive}
            {{- end }}
            {{- if .Values.archive.identitySecret }}
            - {name: identity, mountPath: /restore, readOnly: true}
            {{- end }}
            {{- range $use, $tls := .Values.tls }}
            {{- if $tls.existingSecret }}
            - {name: tls-{{ $use }}, mountPath: /tls/{{ $use }}, readOnly: true}
            {{- end }}
            {{- end }}
      {{- if or .Values.archive.existingClaim .Values.archive.identitySecret .Values.tls.clients.existingSecret .Values.tls.peers.existingSecret }}
      volumes:
        {{- with .Values.archive.existingClaim }}
        - {name: archive, persistentVolumeClaim: {claimName: {{ quote . }}}}
        {{- end }}
        {{- with .Values.archive.identitySecret }}
        - {name: identity, secret: {secretName: {{ quote . }}}}
        {{- end }}
        {{- range $use, $tls := .Values.tls }}
        {{- with $tls.existingSecret }}
        - {name: tls-{{ $use }}, secret: {secretName: {{ quote . }}}}
        {{- end }}
        {{- end }}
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
