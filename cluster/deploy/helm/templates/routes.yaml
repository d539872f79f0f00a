{{- $name := include "playmark.name" . }}
{{- with .Values.ingress }}
{{- if .host }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}
  labels: {{- include "playmark.labels" $ | nindent 4 }}
  annotations: {{ toJson .annotations }}
spec:
  {{- with .className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- if .tlsSecret }}
  tls: [{ hosts: [{{ quote .host }}], secretName: {{ quote .tlsSecret }} }]
  {{- end }}
  rules:
    - host: {{ quote .host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend: { service: { name: {{ $name }}, port: { name: http } } }
{{- end }}
{{- end }}
{{- with .Values.httpRoute }}
{{- if .parentRefs }}
{{- /* A route has at most 16 rules, so each cell gets its own. Among routes, the one that matches a parameter wins. */}}
{{- $routes := list (dict "service" $name) }}
{{- range include "playmark.cells" $ | fromJsonArray }}
{{- if and $.Values.cells (not .retired) }}
{{- $routes = append $routes (dict "service" .service "hint" .name) }}
{{- end }}
{{- end }}
{{- range $routes }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ .service }}
  labels: {{- include "playmark.labels" $ | nindent 4 }}
spec:
  parentRefs: {{ toJson $.Values.httpRoute.parentRefs }}
  hostnames: {{ toJson $.Values.httpRoute.hostnames }}
  rules:
    - backendRefs: [{ name: {{ .service }}, port: 7080 }]
      {{- with .hint }}
      matches: [{ queryParams: [{ name: cell, value: {{ quote . }} }] }]
      {{- end }}
      # Event streams last up to 5 minutes. Some gateways would end them after 15 s.
      timeouts: { request: 6m }
{{- end }}
{{- end }}
{{- end }}
