{{- include "playmark.forEachCell" (list . "playmark.certificate") }}

{{- define "playmark.certificate" }}
{{- with .Values.certificates.issuerRef }}
{{- if $.Values.certificates.secret }}
{{- fail "set only one of certificates.secret and certificates.issuerRef" }}
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "playmark.certificateSecret" $ }}
  labels: {{- include "playmark.labels" $ | nindent 4 }}
spec:
  secretName: {{ include "playmark.certificateSecret" $ }}
  issuerRef: {{ toJson . }}
  dnsNames: ["*.{{ $.Values.region }}.{{ $.Values.cluster }}"]
  # A node is a server when it is dialled, and a client when it dials.
  usages: [digital signature, server auth, client auth]
  privateKey: { algorithm: ECDSA, encoding: PKCS8, rotationPolicy: Always }
{{- end }}
{{- end }}
