{{/* The StatefulSet and the offline Job share these settings of a member. */}}

{{/* The flags of a member. They need the variable POD. */}}
{{- define "coordd.memberArgs" -}}
{{- $domain := include "coordd.domain" . }}
{{- $clients := include "coordd.scheme" (list . .Values.tls.clients) }}
{{- $peers := include "coordd.scheme" (list . .Values.tls.peers) }}
{{- $retention := .Values.compaction.retention -}}
- --name=$(POD)
- --data-dir=/var/lib/coordd/{{ .Values.data.directory }}
# Each member is listed, so no cluster is founded while a pod that may have data is missing.
- --join={{ include "coordd.urls" (list . .Values.tls.peers 2380) }}
- --expect={{ int .Values.replicas }}
- --listen-peer-urls={{ $peers }}://0.0.0.0:2380
- --initial-advertise-peer-urls={{ $peers }}://$(POD).{{ $domain }}:2380
- --listen-client-urls={{ $clients }}://0.0.0.0:2379
- --advertise-client-urls={{ $clients }}://$(POD).{{ $domain }}:2379
# Probes and Prometheus have no certificates.
- --listen-metrics-urls=http://0.0.0.0:2381
- --quota-backend-bytes={{ int64 .Values.data.quotaBytes }}
- --auto-compaction-mode={{ .Values.compaction.mode }}
- --auto-compaction-retention={{ kindIs "string" $retention | ternary $retention (int64 $retention) }}
{{- if .Values.backups.enabled }}
- --backup-dir=/var/backups/coordd
- --backup-interval={{ .Values.backups.interval }}
- --backup-keep={{ int64 .Values.backups.keep }}
{{- end }}
{{- include "coordd.archiveArgs" . | trim | nindent 0 }}
{{- if include "coordd.secret" . }}
- --secret-file={{ include "coordd.secretFile" . }}
- {{ print "--tls-san=" (include "coordd.secretHosts" .) | quote }}
{{- end }}
{{- if .Values.tls.clients.enabled }}
- --cert-file=/etc/coordd/clients/tls.crt
- --key-file=/etc/coordd/clients/tls.key
{{- if .Values.tls.clients.requireCertificate }}
- --client-cert-auth
- --trusted-ca-file=/etc/coordd/clients/ca.crt
{{- end }}
{{- end }}
{{- if .Values.tls.peers.enabled }}
- --peer-cert-file=/etc/coordd/peers/tls.crt
- --peer-key-file=/etc/coordd/peers/tls.key
- --peer-client-cert-auth
- --peer-trusted-ca-file=/etc/coordd/peers/ca.crt
# The addresses of pods change. A member is known by the name in its certificate instead.
- --peer-skip-client-san-verification
- --peer-cert-allowed-hostname={{ include "coordd.peerName" . }}
{{- end }}
{{- range .Values.extraArgs }}
- {{ include "coordd.literal" . }}
{{- end }}
{{- end }}

{{/* The mounts of coordd.keyVolumes. */}}
{{- define "coordd.keyMounts" -}}
{{- if include "coordd.secret" . }}
{{- include "coordd.secretMount" . | nindent 0 }}
{{- end }}
{{- range $use := list "clients" "peers" }}
{{- if (index $.Values.tls $use).enabled }}
{{- include "coordd.tlsMount" $use | nindent 0 }}
{{- end }}
{{- end }}
{{- end }}

{{/* The volumes with the cluster secret or the certificates of a member. */}}
{{- define "coordd.keyVolumes" -}}
{{- if include "coordd.secret" . }}
{{- include "coordd.secretVolume" . | nindent 0 }}
{{- end }}
{{- range $use := list "clients" "peers" }}
{{- if (index $.Values.tls $use).enabled }}
{{- include "coordd.tlsVolume" (list $ $use) | nindent 0 }}
{{- end }}
{{- end }}
{{- end }}
