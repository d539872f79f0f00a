{{- /*
Runs `playmark check` of the new image with the new settings, before an upgrade changes anything. All pods of a cell
share their ConfigMap, so after a wrong setting none of them could restart.

An installation has no such hook. Its pods show the error, and an upgrade then corrects it. After a failed hook, that
upgrade would lack the Secret and the ticket.
*/}}
{{- include "playmark.forEachCell" (list . "playmark.checkSettings") }}

{{- /* Changes with everything that the check depends on. */}}
{{- define "playmark.settingsChecksum" }}
{{- print (include "playmark.files" .) (include "playmark.checkPod" .) | sha256sum }}
{{- end }}

{{- define "playmark.checkSettings" }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Cell.set }}
{{- if ne (dig "metadata" "annotations" "playmark/settings" "" $installed) (include "playmark.settingsChecksum" .) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Cell.set }}-check
  labels: {{- include "playmark.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data: {{- include "playmark.configData" . | nindent 2 }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Cell.set }}-check
  # Omits the labels that the player Service selects on.
  labels:
    app.kubernetes.io/name: playmark-check
    app.kubernetes.io/instance: {{ quote .Release.Name }}
    apps.kubernetes.io/pod-index: "0"
  annotations:
    helm.sh/hook: pre-upgrade
    # Runs before a new cell's ticket is created.
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec: {{- include "playmark.checkPod" . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "playmark.checkPod" -}}
{{ include "playmark.hookPod" . }}
containers:
  - name: check
    image: {{ include "playmark.image" . | quote }}
    imagePullPolicy: {{ .Values.image.pullPolicy }}
    command: [bash, /etc/playmark/config/check.sh, {{ quote .Values.cluster }}]
    {{- include "playmark.container" . | nindent 4 }}
    resources:
      requests: { cpu: 10m, memory: 64Mi }
      # Use the node's limit, because cache sizes are checked against it.
      limits: {{ pick (.Values.resources.limits | default dict) "memory" | toJson }}
    volumeMounts:
      - { name: config, mountPath: /etc/playmark/config }
      - { name: scratch, subPath: data, mountPath: /var/lib/playmark }
      - { name: scratch, subPath: cluster, mountPath: /etc/playmark/cluster }
      - { name: scratch, subPath: secrets, mountPath: /etc/playmark/secrets }
      - { name: scratch, subPath: prepared, mountPath: /run/playmark }
      {{- if .Values.auth.secret }}
      - { name: auth, mountPath: /etc/playmark/auth }
      {{- end }}
volumes:
  - { name: config, configMap: { name: {{ .Cell.set }}-check } }
  - { name: scratch, emptyDir: { medium: Memory, sizeLimit: 1Mi } }
  {{- with .Values.auth.secret }}
  - { name: auth, secret: { secretName: {{ quote . }}, defaultMode: 0440 } }
  {{- end }}
{{- end }}
