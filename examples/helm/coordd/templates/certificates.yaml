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
    {{- if eq $use "peers" }}
    - {{ include "coordd.peerName" $ }}
    {{- else }}
    {{- $domain := $.Values.tls.certManager.clusterDomain | default "cluster.local" }}
    - "*.{{ include "coordd.domain" $ }}.{{ $domain }}"
    - "{{ $name }}.{{ $.Release.Namespace }}.svc.{{ $domain }}"
    - localhost
    - {{ quote $name }}
    - "{{ $name }}.{{ $.Release.Namespace }}"
    - "{{ $name }}.{{ $.Release.Namespace }}.svc"
    {{- range $.Values.tls.certManager.dnsNames }}
    - {{ quote . }}
    {{- end }}
  ipAddresses: [127.0.0.1, "::1"]
---
# For applications. It can only be a client, and names no user.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "coordd.metadata" (list $ "-apps") | nindent 2 }}
spec:
  secretName: {{ $name }}-apps-tls
  issuerRef:
    name: {{ quote $.Values.tls.certManager.issuer }}
    kind: {{ quote $.Values.tls.certManager.issuerKind }}
    group: {{ quote $.Values.tls.certManager.issuerGroup }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, client auth]
  dnsNames: [apps.{{ $name }}.invalid]
    {{- end }}
{{- end }}
{{- end }}
