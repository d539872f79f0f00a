{{- $name := include "playmark.name" . -}}
# For players.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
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
---
# The pods of this region find each other by this name, also before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  labels: {{- include "playmark.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "playmark.selector" . | nindent 4 }}
  ports: [{ name: replication, port: 7090, protocol: UDP }]
{{- with .Values.replication.service }}
{{- if .type }}
---
# The stable address for other regions. It leads only to pods that are ready, and so have data.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-replication
  labels: {{- include "playmark.labels" $ | nindent 4 }}
  annotations: {{ toJson .annotations }}
spec:
  type: {{ .type }}
  selector: {{- include "playmark.selector" $ | nindent 4 }}
  ports:
    - name: replication
      port: 7090
      protocol: UDP
      {{- with .nodePort }}
      nodePort: {{ int . }}
      {{- end }}
{{- end }}
{{- end }}
