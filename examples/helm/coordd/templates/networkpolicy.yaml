{{- $policy := .Values.networkPolicy | default dict }}
{{- if dig "enabled" true $policy }}
# Only members reach the port for members, which has all data.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "coordd.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "coordd.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: peer}]
      from:
        - podSelector:
            matchLabels:
              {{- include "coordd.selector" . | nindent 14 }}
    - ports: [{port: client}]
      from:
        - podSelector:
            matchLabels:
              {{- include "coordd.labels" . | nindent 14 }}
        {{- range $policy.clients }}
        - {{ toJson . }}
        {{- end }}
    {{- /* Policies add up, so an open port would undo those of the user. */}}
    {{- if not $policy.onlyListed }}
    - ports: [{port: metrics}{{ if not $policy.clients }}, {port: client}{{ end }}]
    {{- end }}
{{- end }}
