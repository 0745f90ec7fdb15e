{{/* The settings of all pods. */}}
{{- define "coordd.pod" -}}
automountServiceAccountToken: false
{{- /* A Service named coordd or etcd would set variables that the program takes for settings. */}}
enableServiceLinks: false
securityContext: {{ .Values.podSecurityContext | toJson }}
nodeSelector: {{ .Values.nodeSelector | toJson }}
tolerations: {{ .Values.tolerations | toJson }}
{{- with .Values.serviceAccountName }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The settings of all containers. */}}
{{- define "coordd.container" -}}
{{- $repository := required "set image.repository to the repository to which you have pushed the image of coordd" .Values.image.repository }}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
image: {{ printf "%s:%s" $repository $tag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* An argument from the values, as text. Kubernetes would replace $(NAME) and $$ in it. */}}
{{- define "coordd.literal" -}}
{{ replace "$" "$$" . | toJson }}
{{- end }}

{{/* The variables with which commands reach the members. A member would warn of the prefix COORDD_. */}}
{{- define "coordd.commandEnv" -}}
- name: ETCDCTL_ENDPOINTS
  value: {{ include "coordd.urls" (list . .Values.tls.clients 2379) | quote }}
{{- if include "coordd.secret" . }}
- {name: ETCDCTL_SECRET_FILE, value: {{ include "coordd.secretFile" . }}}
{{- else if .Values.tls.clients.enabled }}
- {name: ETCDCTL_CACERT, value: /etc/coordd/clients/ca.crt}
{{- if .Values.tls.clients.requireCertificate }}
- {name: ETCDCTL_CERT, value: /etc/coordd/clients/tls.crt}
- {name: ETCDCTL_KEY, value: /etc/coordd/clients/tls.key}
{{- end }}
{{- end }}
{{- end }}

{{/* The volume of a Secret for TLS. The arguments are those of coordd.tlsSecret. The event of a pod names a missing key. */}}
{{- define "coordd.tlsVolume" -}}
- name: {{ index . 1 }}-tls
  secret:
    secretName: {{ include "coordd.tlsSecret" . | quote }}
    items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}, {key: ca.crt, path: ca.crt}]
{{- end }}

{{/* The mount of coordd.tlsVolume for "clients" or "peers". With a subPath, renewed files would not arrive. */}}
{{- define "coordd.tlsMount" -}}
- {name: {{ . }}-tls, mountPath: /etc/coordd/{{ . }}, readOnly: true}
{{- end }}

{{/* The mounts of the volumes of a member. */}}
{{- define "coordd.dataMounts" -}}
- {name: data, mountPath: /var/lib/coordd}
{{- if .Values.backups.enabled }}
- {name: backups, mountPath: /var/backups/coordd}
{{- end }}
{{- end }}
