{{/* The name of the StatefulSet, and the prefix of all other names. */}}
{{- define "coordd.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{/* The DNS domain of the members. It resolves in all namespaces, whatever the domain of the cluster is. */}}
{{- define "coordd.domain" -}}
{{ include "coordd.name" . }}-members.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The scheme of URLs. The arguments are the root, and tls.clients or tls.peers. */}}
{{- define "coordd.scheme" -}}
{{ if or (index . 1).enabled (include "coordd.secret" (index . 0)) }}https{{ else }}http{{ end }}
{{- end }}

{{/* How members reach each other: http, https or secret. */}}
{{- define "coordd.peerScheme" -}}
{{ if include "coordd.secret" . }}secret{{ else }}{{ include "coordd.scheme" (list . .Values.tls.peers) }}{{ end }}
{{- end }}

{{/* The URLs of all members, separated by commas. The arguments are the root, tls.clients or tls.peers, and the port. */}}
{{- define "coordd.urls" -}}
{{- $root := index . 0 }}
{{- range $i := until (int $root.Values.replicas) }}
{{- if $i }},{{ end }}
{{- include "coordd.scheme" $ }}://{{ include "coordd.name" $root }}-{{ $i }}.{{ include "coordd.domain" $root }}:{{ index $ 2 }}
{{- end }}
{{- end }}

{{/* The name of a Secret for TLS. The arguments are the root, and "clients" or "peers". */}}
{{- define "coordd.tlsSecret" -}}
{{- $root := index . 0 }}
{{- (index $root.Values.tls (index . 1)).secret | default (printf "%s-%s-tls" (include "coordd.name" $root) (index . 1)) }}
{{- end }}

{{/* The name that admits a member. The wildcard in the certificate for clients does not match that of cert-manager. */}}
{{- define "coordd.peerName" -}}
{{- if .Values.tls.peers.secret }}
{{- .Values.tls.peers.name | default (printf "%s-0.%s" (include "coordd.name" .) (include "coordd.domain" .)) }}
{{- else -}}
peer.only.{{ include "coordd.domain" . }}
{{- end }}
{{- end }}

{{/*
The metadata of a Job. The arguments are those of coordd.metadata. A Job cannot change, and only Helm replaces it. So
without a connection to Kubernetes, as in helm template, each set of values has a Job with another name.
*/}}
{{- define "coordd.jobMetadata" -}}
{{- $root := index . 0 }}
{{- $metadata := include "coordd.metadata" . | fromYaml }}
{{- if not (lookup "apps/v1" "StatefulSet" $root.Release.Namespace "") }}
{{- $hash := print $metadata.name (toJson $root.Values) $root.Chart.Version | sha256sum | trunc 8 }}
{{- $_ := set $metadata "name" (printf "%s-%s" (trunc 54 $metadata.name | trimSuffix "-") $hash) }}
{{- end }}
{{- toYaml $metadata }}
{{- end }}

{{/* The labels of all objects and pods of a release. They never change. */}}
{{- define "coordd.labels" -}}
app.kubernetes.io/name: coordd
app.kubernetes.io/instance: {{ include "coordd.name" . | quote }}
{{- end }}

{{/* The labels that select the members, but not the pods of Jobs. */}}
{{- define "coordd.selector" -}}
{{ include "coordd.labels" . }}
app.kubernetes.io/component: member
{{- end }}

{{/* The metadata of an object. The arguments are the root, and the suffix of the name. */}}
{{- define "coordd.metadata" -}}
{{- $root := index . 0 -}}
name: {{ print (include "coordd.name" $root) (index . 1) | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "coordd.labels" $root | nindent 2 }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service | quote }}
{{- end }}
