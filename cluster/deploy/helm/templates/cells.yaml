{{- /*
Checks the list of cells, and its change since the last upgrade. A wrong one would stop the only pods that have some
profiles, or start an empty cell for them.
*/}}
{{- $name := include "playmark.name" . }}
{{- $cells := include "playmark.cells" . | fromJsonArray }}
{{- $installed := include "playmark.installedCells" . | fromJsonArray }}

{{- if .Values.cells }}
  {{- $names := list }}
  {{- $listed := list }}
  {{- $record := list }}
  {{- range $cells }}
    {{- if has .name $names }}
      {{- fail (printf "cells: two cells are named %s: a new cell needs a new name" .name) }}
    {{- else if regexMatch "(^|-)(cells|check|peers|replication|ticket)$" .name }}
      {{- fail (printf "cells: cannot use the name %s: its suffix is reserved for the chart's own objects" .name) }}
    {{- else if or (gt (len .set) 51) (gt (len .service) 63) }}
      {{- fail (printf "cells: choose a shorter name than %s: %s is too long for Kubernetes" .name .service) }}
    {{- else if and .retired (eq .name (include "playmark.overlappingCells" (list $cells .) | fromJsonArray | last).name) }}
      {{- fail (printf "cells: %s is retired, but no later cell covers its shards" .name) }}
    {{- end }}
    {{- $names = append $names .name }}
    {{- $record = append $record (pick . "name" "shards" "first" "last" "retired") }}
    {{- if not .retired }}{{ $listed = append $listed . }}{{ end }}
  {{- end }}
  {{- /* The files of retired cells, and of the others. */}}
  {{- include "playmark.checkLayout" $cells }}
  {{- include "playmark.checkLayout" $listed }}
# The next upgrade compares its list with this one.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-cells
  labels: {{- include "playmark.labels" . | nindent 4 }}
data:
  cells.json: {{ toJson $record | quote }}
{{- end }}

{{- if $installed }}
  {{- $summary := list }}
  {{- range $installed }}{{ $summary = append $summary (printf "%s (%s)" .name .shards) }}{{ end }}
  {{- $summary = join ", " $summary }}

  {{- /* The installed cells that stay, in the new order. */}}
  {{- $kept := list }}
  {{- range $cells }}
    {{- $before := include "playmark.findCell" (list $installed .name) | fromJson }}
    {{- if $before }}
      {{- if ne $before.shards .shards }}
        {{- fail (printf "cells: %s is permanently assigned shards %s: to move them, list new cells after it" .name $before.shards) }}
      {{- end }}
      {{- $kept = append $kept . }}
    {{- else if eq .name (include "playmark.overlappingCells" (list $cells .) | fromJsonArray | first).name }}
      {{- fail (printf "cells: %s would start empty and serve immediately: first list the cells that hold the data, %s" .name $summary) }}
    {{- else if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (print "data-" .set "-0") }}
      {{- fail (printf "cells: the volume data-%s-0 belongs to an earlier cell: choose a new name for %s, or bring that cell back with `helm rollback`" .set .name) }}
    {{- end }}
  {{- end }}

  {{- /* The Services of the original cell are about to select its pods by their label. */}}
  {{- if and (gt (len $cells) 1) (eq (len $installed) 1) (eq (first $installed).name .Values.cluster) }}
    {{- range (lookup "v1" "Pod" .Release.Namespace "").items }}
      {{- if and (regexMatch (printf "^%s-[0-9]+$" (regexQuoteMeta $name)) .metadata.name) (not (dig "labels" "playmark/cell" "" .metadata)) }}
        {{- fail (printf "cells: pod %s has no cells file yet: first list only %s, and wait until all pods have restarted" .metadata.name $summary) }}
      {{- end }}
    {{- end }}
  {{- end }}

  {{- /* Only nodes know the states of cells. These are flags of `playmark probe cells`. */}}
  {{- $checks := list }}
  {{- $position := 0 }}
  {{- range $installed }}
    {{- $after := include "playmark.findCell" (list $cells .name) | fromJson }}
    {{- $others := include "playmark.overlappingCells" (list $kept .) | fromJsonArray }}
    {{- if $after }}
      {{- if ne .name (index $kept $position).name }}
        {{- fail (printf "cells: keep the installed cells in order: %s" $summary) }}
      {{- end }}
      {{- $position = add1 $position }}
    {{- else if .retired }}
      {{- $checks = append $checks (printf "--unlisted=%s=%s-peers:7081" .name (first $others).set) }}
    {{- else if eq .name (include "playmark.overlappingCells" (list $installed .) | fromJsonArray | first).name }}
      {{- fail (printf "cells: nodes still send requests to %s: run `playmark reshard`, then set `retired: true`, and remove it in a later upgrade" .name) }}
    {{- end }}
    {{- /* It leaves the file: an old cell after a change, or a new one if the change is undone. */}}
    {{- if and (not .retired) (or (not $after) $after.retired) }}
      {{- $leaving := .name }}
      {{- range $others }}
        {{- if ne .name $leaving }}
          {{- $checks = append $checks (printf "--serving=%s=%s-peers:7081" .name .set) }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}

  {{- if $checks }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-check-cells
  # Omits the labels that the player Service selects on.
  labels: { app.kubernetes.io/name: playmark-check-cells, app.kubernetes.io/instance: {{ quote .Release.Name }} }
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  {{- include "playmark.hookPod" . | nindent 2 }}
  containers:
    - name: check
      image: {{ include "playmark.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      # The image's working directory is only accessible to its default user.
      workingDir: /
      command: [playmark, probe, cells, --key-file, /etc/playmark/operator.key]
      args: {{ uniq $checks | toJson }}
      volumeMounts:
        - { name: key, mountPath: /etc/playmark, readOnly: true }
      resources:
        requests: { cpu: 10m, memory: 64Mi }
        limits: { memory: 64Mi }
      {{- include "playmark.containerSecurity" . | nindent 6 }}
  volumes:
    - name: key
      secret: { secretName: {{ include "playmark.secret" . }}, items: [{ key: operator.key, path: operator.key }] }
  {{- end }}
{{- end }}
