{{/* The name of the Secret with the secret of the cluster, or "". Reused values of an earlier chart lack clusterSecret. */}}
{{- define "coordd.secret" -}}
{{ (.Values.clusterSecret).name | default "" }}
{{- end }}

{{- define "coordd.secretFile" -}}
/etc/coordd/secret/cluster.secret
{{- end }}

{{/* The names at which clients reach a member, separated by commas. */}}
{{- define "coordd.secretHosts" -}}
{{- $name := include "coordd.name" . }}
{{- $namespace := print "." .Release.Namespace }}
{{- $full := printf "%s.svc.%s" $namespace (.Values.clusterSecret.clusterDomain | default "cluster.local") }}
{{- $hosts := .Values.clusterSecret.hosts | default list }}
{{- range $host := list $name (print $name "-members") (print "$(POD)." $name "-members") }}
{{- $hosts = concat $hosts (list $host (print $host $namespace) (print $host $namespace ".svc") (print $host $full)) }}
{{- end }}
{{- join "," $hosts }}
{{- end }}

{{/* The volume of the secret. The file belongs to root, so without an fsGroup it must be readable for all in the pod. */}}
{{- define "coordd.secretVolume" -}}
- name: cluster-secret
  secret:
    secretName: {{ include "coordd.secret" . | quote }}
    items: [{key: {{ .Values.clusterSecret.key | default "cluster.secret" | quote }}, path: cluster.secret}]
    defaultMode: {{ if (.Values.podSecurityContext).fsGroup }}{{ 0440 }}{{ else }}{{ 0444 }}{{ end }}
{{- end }}

{{/* The mount of coordd.secretVolume. With a subPath, a changed secret would not arrive. */}}
{{- define "coordd.secretMount" -}}
- {name: cluster-secret, mountPath: {{ include "coordd.secretFile" . | dir }}, readOnly: true}
{{- end }}
