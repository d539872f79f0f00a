# For players.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "playmark.name" . }}
  labels: {{- include "playmark.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  {{- if eq .Values.service.type "LoadBalancer" }}
  # Keeps the addresses of viewers, by which nodes limit requests.
  externalTrafficPolicy: Local
  {{- end }}
  selector: {{- include "playmark.selector" . | nindent 4 }}
  ports: [{ name: http, port: 7080, targetPort: http }]
{{- include "playmark.forEachCell" (list . "playmark.cellServices") }}

{{- define "playmark.cellServices" }}
{{- if .Values.cells }}
# For the requests that other cells forward, and for those with a hint.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Cell.service }}
  labels: {{- include "playmark.labels" . | nindent 4 }}
spec:
  selector: {{- include "playmark.cellSelector" . | nindent 4 }}
  ports: [{ name: http, port: 7080, targetPort: http }]
---
{{- end }}
# The pods of this region find each other by this name, also before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Cell.set }}-peers
  labels: {{- include "playmark.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "playmark.cellSelector" . | nindent 4 }}
  ports: [{ name: replication, port: 7090, protocol: UDP }]
{{- with .Values.replication.service }}
{{- if .type }}
---
# The stable address for other regions. It leads only to pods that are ready, and so have data.
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Cell.set }}-replication
  labels: {{- include "playmark.labels" $ | nindent 4 }}
  annotations: {{ toJson .annotations }}
spec:
  type: {{ .type }}
  selector: {{- include "playmark.cellSelector" $ | nindent 4 }}
  ports:
    - name: replication
      port: 7090
      protocol: UDP
      {{- with .nodePort }}
      nodePort: {{ int . }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
