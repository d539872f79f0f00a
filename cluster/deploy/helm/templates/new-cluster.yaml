{{- /*
The Secret of a new cluster, and the ticket with which one pod initialises it (src/cli/kubernetes.rs).

Both are hooks of the installation. So no upgrade or rollback creates or changes them, and the Secret stays after
`helm uninstall`, as the volumes do. Argo CD would run such hooks at each sync, so it must skip them.

Each cell is a cluster with its own ticket. A cell that replaces others gets it from the one upgrade that adds the cell.
*/}}
{{- $cells := include "playmark.cells" . | fromJsonArray }}
{{- $secret := include "playmark.secret" . }}
{{- if and .Release.IsInstall (not .Values.existingSecret) (not (lookup "v1" "Secret" .Release.Namespace $secret)) }}
{{- $joins := .Values.replication.join }}
{{- range .Values.cells }}
{{- $joins = concat $joins (dig "replication" "join" list .) }}
{{- end }}
{{- if $joins }}
{{- fail "replication.join names another region, so set existingSecret to a copy of its Secret. Without it, this release would start a second cluster" }}
{{- end }}
{{- /* Each cluster answers with a list, even for a namespace that does not exist yet. Helm itself needs this permission. */}}
{{- if not (lookup "v1" "Secret" .Release.Namespace "") }}
{{- fail "set existingSecret: without a connection to Kubernetes, every render would replace the CA and permit a second cluster. For a preview, use --dry-run=server" }}
{{- end }}
{{- range $cells }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (print "data-" .set "-0") }}
{{- fail (printf "the volume data-%s-0 belongs to an earlier cluster, whose Secret %s is missing: restore the Secret, or delete the volumes" .set $secret) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secret }}
  labels: {{- include "playmark.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
    # The default would replace an existing Secret.
    helm.sh/hook-delete-policy: hook-failed
    argocd.argoproj.io/hook: Skip
data:
  {{- if not (or .Values.certificates.secret .Values.certificates.issuerRef) }}
  {{- $ca := genCAWithKey .Values.cluster 3650 (genPrivateKey "ed25519") }}
  ca.crt: {{ b64enc $ca.Cert }}
  ca.key: {{ b64enc $ca.Key }}
  {{- end }}
  cluster.secret: {{ randAlphaNum 64 | sha256sum | b64enc }}
  operator.key: {{ print "pmk_" (randAlphaNum 43) | b64enc }}
  prometheus.key: {{ print "pmk_" (randAlphaNum 43) | b64enc }}
{{- range $cells }}
{{- include "playmark.ticket" (list $ .set "pre-install") }}
{{- end }}
{{- else if not .Values.existingSecret }}
{{- $installed := include "playmark.installedCells" . | fromJsonArray }}
{{- range $cells }}
{{- if and $installed (not (include "playmark.findCell" (list $installed .name) | fromJson)) }}
{{- include "playmark.ticket" (list $ .set "pre-upgrade") }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Takes the root context, the name of a StatefulSet, and the hook. */}}
{{- define "playmark.ticket" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ index . 1 }}-ticket
  labels: {{- include "playmark.labels" (index . 0) | nindent 4 }}
  annotations:
    helm.sh/hook: {{ index . 2 }}
    # After the Secret: if that exists already, the installation fails without a ticket.
    helm.sh/hook-weight: "1"
    argocd.argoproj.io/hook: Skip
{{- end }}
