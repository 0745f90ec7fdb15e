{{- $name := include "coordd.name" . }}
{{- range $use := list "clients" "peers" }}
{{- $tls := index $.Values.tls $use }}
{{- if and $tls.enabled (not $tls.secret) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "coordd.metadata" (list $ (print "-" $use)) | nindent 2 }}
spec:
  secretName: {{ include "coordd.tlsSecret" (list $ $use) | quote }}
  issuerRef:
    name: {{ quote $.Values.tls.certManager.issuer }}
    kind: {{ quote $.Values.tls.certManager.issuerKind }}
    group: {{ quote $.Values.tls.certManager.issuerGroup }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  dnsNames:
    - "*.{{ include "coordd.domain" $ }}"
    {{- if eq $use "clients" }}
    - {{ quote $name }}
    - "{{ $name }}.{{ $.Release.Namespace }}"
    - "{{ $name }}.{{ $.Release.Namespace }}.svc"
    {{- range $.Values.tls.certManager.dnsNames }}
    - {{ quote . }}
    {{- end }}
    {{- end }}
{{- end }}
{{- end }}
