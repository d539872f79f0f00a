{{/*
The cells of the release, as JSON. A release without `cells` has one. Each entry gets these fields:

  isOriginal   whether it is the cluster of a release without cells, whose objects keep their names
  set          the name of its StatefulSet. The node derives those of the Service for peers and of its volume from it
  service      the name of its Service
  first, last  its shards
*/}}
{{- define "playmark.cells" -}}
{{- $name := include "playmark.name" . }}
{{- $cells := list }}
{{- range .Values.cells | default (list (dict "name" .Values.cluster "shards" "0-4095")) }}
  {{- $bounds := splitList "-" .shards }}
  {{- $first := first $bounds | atoi }}
  {{- $last := last $bounds | atoi }}
  {{- if or (ne .shards (printf "%d-%d" $first $last)) (gt $first $last) (gt $last 4095) }}
    {{- fail (printf "cells: shards %q of %s must be a range within 0-4095, such as 0-2047" .shards .name) }}
  {{- end }}
  {{- $isOriginal := eq .name $.Values.cluster }}
  {{- $service := print $name "-" .name }}
  {{- $set := $isOriginal | ternary $name $service }}
  {{- $cells = append $cells (merge (dict "isOriginal" $isOriginal "set" $set "service" $service "first" $first "last" $last) .) }}
{{- end }}
{{- toJson $cells }}
{{- end }}

{{/* The cells before this upgrade, as JSON. Empty for an installation, and without a connection to Kubernetes. */}}
{{- define "playmark.installedCells" -}}
{{- $name := include "playmark.name" . }}
{{- $record := lookup "v1" "ConfigMap" .Release.Namespace (print $name "-cells") }}
{{- if $record }}
  {{- index $record.data "cells.json" }}
{{- else if lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- include "playmark.cells" (dict "Release" .Release "Values" (pick .Values "cluster")) }}
{{- else -}}
  []
{{- end }}
{{- end }}

{{/* Takes a list of cells and a name. Returns that cell as JSON, or an empty object. */}}
{{- define "playmark.findCell" -}}
{{- $found := dict }}
{{- range index . 0 }}
  {{- if eq .name (index $ 1) }}{{ $found = . }}{{ end }}
{{- end }}
{{- toJson $found }}
{{- end }}

{{/* Takes a list of cells and a cell. Returns those that share a shard with it, in their order, as JSON. */}}
{{- define "playmark.overlappingCells" -}}
{{- $cell := index . 1 }}
{{- $found := list }}
{{- range index . 0 }}
  {{- if and (le .first $cell.last) (le $cell.first .last) }}{{ $found = append $found . }}{{ end }}
{{- end }}
{{- toJson $found }}
{{- end }}

{{/*
Takes the root context and the name of a template, and renders that once for each cell. It gets the entry as `.Cell`,
`.Values` with those of the cell, and the release's value `cluster` as `.Cluster`.
*/}}
{{- define "playmark.forEachCell" -}}
{{- $root := index . 0 }}
{{- range include "playmark.cells" $root | fromJsonArray }}
  {{- $values := deepCopy $root.Values }}
  {{- if not .isOriginal }}
    {{- /* These values belong to one cluster. */}}
    {{- $_ := set $values "cluster" .name }}
    {{- $_ = set $values.replication "join" list }}
    {{- $_ = unset $values.replication.service "nodePort" }}
    {{- $_ = set $values.certificates "secret" "" }}
  {{- end }}
  {{- $values = mergeOverwrite $values (pick . "replicas" "resources" "storage" "nodeSelector" "tolerations" "affinity" "replication" "certificates") }}
  {{- if and $root.Values.certificates.secret (not $values.certificates.secret) }}
    {{- fail (printf "cells: set certificates.secret for %s to a Secret holding a certificate for *.%s.%s" .name $values.region .name) }}
  {{- end }}
---
  {{- include (index $ 1) (dict "Cell" . "Cluster" $root.Values.cluster "Values" $values "Release" $root.Release "Chart" $root.Chart "Files" $root.Files) }}
{{- end }}
{{- end }}

{{/* The labels of a cell's pods. They do not depend on the other cells, because a change restarts the pods. */}}
{{- define "playmark.podLabels" -}}
{{ include "playmark.selector" . }}
{{- if .Values.cells }}
playmark/cell: {{ quote .Cell.name }}
{{- end }}
{{- end }}

{{/* Selects the pods of a cell. While the original one is alone, its pods may still be restarting to get their label. */}}
{{- define "playmark.cellSelector" -}}
{{- $isAlone := include "playmark.cells" . | fromJsonArray | len | eq 1 }}
{{- include (and .Cell.isOriginal $isAlone | ternary "playmark.selector" "playmark.podLabels") . }}
{{- end }}

{{/*
Fails unless a list of cells is valid for nodes (src/core/cells/layout.rs). They would reject the file too, but only
after the upgrade, and no pod could then restart.
*/}}
{{- define "playmark.checkLayout" -}}
{{- $cells := . }}
{{- /* The cells of a shard change only at these. With leading zeros, because Helm sorts only text. */}}
{{- $boundaries := list "0000" }}
{{- range $cells }}
  {{- $boundaries = concat $boundaries (list (printf "%04d" (int .first)) (printf "%04d" (min (add1 .last) 4095))) }}
  {{- if gt (include "playmark.overlappingCells" (list $cells .) | fromJsonArray | len) 17 }}
    {{- fail (printf "cells: %s overlaps more than 16 cells: make the change in several steps" .name) }}
  {{- end }}
{{- end }}
{{- $roles := dict }}
{{- range uniq $boundaries | sortAlpha }}
  {{- $shard := atoi . }}
  {{- $names := list }}
  {{- range include "playmark.overlappingCells" (list $cells (dict "first" (float64 $shard) "last" (float64 $shard))) | fromJsonArray }}
    {{- $names = append $names .name }}
  {{- end }}
  {{- if not $names }}
    {{- fail (printf "cells: no cell covers shard %d: the cells that are not retired must cover shards 0 to 4095" $shard) }}
  {{- else if gt (len $names) 2 }}
    {{- fail (printf "cells: shard %d is in %s, but the maximum is two cells: finish one change before starting the next" $shard (join ", " $names)) }}
  {{- end }}
  {{- range $index, $name := $names }}
    {{- $role := eq (len $names) 1 | ternary "the only cell" (eq $index 0 | ternary "the old cell" "the new cell") }}
    {{- $earlier := get $roles $name | default (dict "role" $role "shard" $shard) }}
    {{- if ne $earlier.role $role }}
      {{- fail (printf "cells: %s is %s of shard %d, but %s of shard %d: list old cells first, then new ones covering exactly the same shards" $name $earlier.role $earlier.shard $role $shard) }}
    {{- end }}
    {{- $_ := set $roles $name $earlier }}
  {{- end }}
{{- end }}
{{- end }}
