{{/* The values of an earlier release lack the key rebuild. */}}

{{/* Not empty if this change gives the members a new order. It needs a connection to Kubernetes. */}}
{{- define "coordd.newOrder" -}}
{{- if and .Values.rebuild (lookup "apps/v1" "StatefulSet" .Release.Namespace "") }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "coordd.name" .) }}
{{- if ne .Values.rebuild (dig "metadata" "annotations" "coordd/rebuild" "" $set) }}
true
{{- end }}
{{- end }}
{{- end }}

{{/*
Not empty if the cluster will not serve before the pods have been deleted, or a member has got past a refusal. An order
that has been carried out and then forgotten does not count.
*/}}
{{- define "coordd.awaitsRebuild" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "coordd.name" .) }}
{{- if or (include "coordd.newOrder" .) (and .Values.rebuild $set (not (dig "status" "readyReplicas" 0 $set))) }}
true
{{- end }}
{{- end }}

{{/* Not empty if offline.args end with --, after which the Job adds the flags of the member. */}}
{{- define "coordd.offlineAsMember" -}}
{{- if and .Values.offline.args (eq (last .Values.offline.args) "--") }}
true
{{- end }}
{{- end }}
