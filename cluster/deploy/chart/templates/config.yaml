apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "playmark.name" . }}
  labels: {{- include "playmark.labels" . | nindent 4 }}
data: {{- include "playmark.files" . | trim | nindent 2 }}
