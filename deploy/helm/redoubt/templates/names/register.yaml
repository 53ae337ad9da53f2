{{- /* Records the names that this copy of the chart uses, because Helm 4 silently merges objects with equal names.
.Release is the only map that all dependencies share. Helm renders deeper paths first, so this subdirectory lets all
aliases register before any of them runs "redoubt.checkRename". */}}
{{- include "redoubt.values" . }}
{{- $owners := get .Release "redoubtNames" | default dict }}
{{- $_ := set .Release "redoubtNames" $owners }}
{{- $self := dir .Template.BasePath }}
{{- range include "redoubt.shards" . | splitList "," }}
{{- $owner := dig . $self $owners }}
{{- if ne $owner $self }}
{{- fail (printf "%s and %s are both named %s: set nameOverride for the one that has no data yet" $self $owner .) }}
{{- end }}
{{- $_ := set $owners . $self }}
{{- end }}
