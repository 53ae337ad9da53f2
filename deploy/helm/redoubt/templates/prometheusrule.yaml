{{- include "redoubt.values" . }}
{{- if .Values.prometheusRule.enabled }}
{{- $name := include "redoubt.name" . }}
{{- /* Each rule selects only this cluster's jobs. Otherwise every release would repeat the alerts of all others. */}}
{{- $jobs := printf `job=~"redoubt/%s/%s(-shard[0-9]+)?"` .Release.Namespace $name }}
{{- $spec := .Files.Get "files/alerts.yml" | fromYaml }}
{{- range $spec.groups }}
{{- range .rules }}
{{- $scoped := regexReplaceAll `\bredoubt_\w+` .expr (printf "${0}{%s}" $jobs) | replace "}{" ", " }}
{{- $_ := set . "expr" (replace `job=~"redoubt.*"` $jobs $scoped) }}
{{- end }}
{{- end -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  {{- include "redoubt.metadata" (list . $name .Values.prometheusRule.labels) | nindent 2 }}
spec: {{- toYaml $spec | nindent 2 }}
{{- end }}
