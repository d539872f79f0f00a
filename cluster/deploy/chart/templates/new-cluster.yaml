{{- /*
The Secret of a new cluster, and the ticket with which one pod initialises it (src/cli/kubernetes.rs).

Both are hooks of the installation. So no upgrade or rollback creates or changes them, and the Secret stays after
`helm uninstall`, as the volumes do. Argo CD would run such hooks at each sync, so it must skip them.
*/}}
{{- $name := include "playmark.name" . }}
{{- $secret := include "playmark.secret" . }}
{{- if and .Release.IsInstall (not .Values.existingSecret) (not (lookup "v1" "Secret" .Release.Namespace $secret)) }}
{{- if .Values.replication.join }}
{{- fail "replication.join names another region, so set existingSecret to a copy of its Secret. Without it, this release would start a second cluster" }}
{{- end }}
{{- /* Each cluster answers with a list, even for a namespace that does not exist yet. Helm itself needs this permission. */}}
{{- if not (lookup "v1" "Secret" .Release.Namespace "") }}
{{- fail "set existingSecret: without a connection to Kubernetes, each rendering would replace the CA and permit a second cluster. For a preview, use --dry-run=server" }}
{{- end }}
{{- if lookup "v1" "PersistentVolumeClaim" .Release.Namespace (print "data-" $name "-0") }}
{{- fail (printf "the volume data-%s-0 belongs to an earlier cluster, whose Secret %s is missing: restore the Secret, or delete the volumes" $name $secret) }}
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
  {{- if not (include "playmark.certificateSecret" .) }}
  {{- $ca := genCAWithKey .Values.cluster 3650 (genPrivateKey "ed25519") }}
  ca.crt: {{ b64enc $ca.Cert }}
  ca.key: {{ b64enc $ca.Key }}
  {{- end }}
  cluster.secret: {{ randAlphaNum 64 | sha256sum | b64enc }}
  operator.key: {{ print "pmk_" (randAlphaNum 43) | b64enc }}
  prometheus.key: {{ print "pmk_" (randAlphaNum 43) | b64enc }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-ticket
  labels: {{- include "playmark.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
    # After the Secret: if that exists already, the installation fails without a ticket.
    helm.sh/hook-weight: "1"
    argocd.argoproj.io/hook: Skip
{{- end }}
