{{/*
The number of members before this change, or 0 if there is no StatefulSet or no connection to Kubernetes.
The annotation has the number while the members are stopped.
*/}}
{{- define "coordd.installedMembers" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "coordd.name" .) }}
{{- max (dig "spec" "replicas" 0 $set) (dig "metadata" "annotations" "coordd/members" "0" $set) }}
{{- end }}

{{/* The names of the data volumes that exist for a range of pods. The arguments are the root, the first pod and the end. */}}
{{- define "coordd.existingClaims" -}}
{{- $root := index . 0 }}
{{- range $i := untilStep (index . 1) (index . 2) 1 }}
{{- $claim := printf "data-%s-%d" (include "coordd.name" $root) $i }}
{{- if lookup "v1" "PersistentVolumeClaim" $root.Release.Namespace $claim }} {{ $claim }}{{ end }}
{{- end }}
{{- end }}

{{/* Sentences about the ports that the values leave unprotected, or "" if there are none. */}}
{{- define "coordd.openPorts" -}}
{{- if not (include "coordd.secret" .) }}
{{- if not (or .Values.auth.enabled (and .Values.tls.clients.enabled .Values.tls.clients.requireCertificate)) }}
Port 2379 needs no password and no certificate, so everybody who reaches it can read and change all data.
{{- end }}
{{- if not .Values.tls.peers.enabled }}
Port 2380 needs no certificate, because tls.peers is disabled, so every pod that reaches it can read and change all data.
{{- end }}
{{- end }}
{{- end }}

{{/* Refuses unprotected ports, unless they were chosen. Reused values of an earlier chart lack the key insecure. */}}
{{- define "coordd.checkProtection" -}}
{{- $open := include "coordd.openPorts" . }}
{{- if and $open (not .Values.insecure) }}
{{- fail (printf "the members would be unprotected.%s\nFor a new release, set clusterSecret.name (docs/helm.md#install). To run unprotected, or to upgrade a release that does so without cutting off its clients, add --set insecure=true" $open) }}
{{- end }}
{{- end }}

{{/* Refuses values that contradict each other. */}}
{{- define "coordd.checkValues" -}}
{{- $name := include "coordd.name" . }}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,50}[a-z0-9])?$" $name) }}
{{- fail (printf "%q cannot name a Service and its pods: set fullnameOverride to at most 52 lower-case letters, digits and hyphens, with a letter first" $name) }}
{{- end }}
{{- if not (include "coordd.secret" .) }}
{{- if or (.Values.clusterSecret).hosts (ne ((.Values.clusterSecret).key | default "cluster.secret") "cluster.secret") }}
{{- fail "clusterSecret has no effect: set clusterSecret.name" }}
{{- end }}
{{- else if regexMatch "coordd-secret-[0-9]+-[0-9a-f]{32}" (toJson .Values.clusterSecret) }}
{{- fail "clusterSecret contains the secret itself: put its file into a Secret, and set clusterSecret.name to the name of that" }}
{{- else if or .Values.tls.clients.enabled .Values.tls.peers.enabled .Values.auth.enabled }}
{{- fail "clusterSecret includes TLS and authentication: remove the values tls and auth" }}
{{- end }}
{{- range $use := list "clients" "peers" }}
{{- $tls := index $.Values.tls $use }}
{{- if and $tls.enabled (not $tls.secret) (not $.Values.tls.certManager.issuer) }}
{{- fail (printf "tls.%s has no certificate: set tls.%s.secret or tls.certManager.issuer" $use $use) }}
{{- else if and $tls.secret (not $tls.enabled) }}
{{- fail (printf "tls.%s.secret has no effect: set tls.%s.enabled to true" $use $use) }}
{{- end }}
{{- end }}
{{- if and .Values.tls.certManager.issuer (not .Values.tls.clients.enabled) (not .Values.tls.peers.enabled) }}
{{- fail "tls.certManager.issuer has no effect: set tls.clients.enabled or tls.peers.enabled to true" }}
{{- end }}
{{- if and .Values.tls.peers.name (not .Values.tls.peers.secret) }}
{{- fail "tls.peers.name has no effect: set tls.peers.secret, or let cert-manager issue the certificate without it" }}
{{- end }}
{{- if and (.Values.networkPolicy).clients (not (dig "enabled" true .Values.networkPolicy)) }}
{{- fail "networkPolicy.clients has no effect: set networkPolicy.enabled to true" }}
{{- end }}
{{- if and .Values.tls.peers.name (eq .Values.tls.peers.secret .Values.tls.clients.secret) }}
{{- fail "the certificate for clients would admit a member: set tls.peers.secret to a Secret of its own" }}
{{- end }}
{{- if and .Values.auth.secret (not .Values.auth.enabled) }}
{{- fail "auth.secret has no effect: set auth.enabled to true" }}
{{- end }}
{{- if regexMatch "[:@][^/]*$" .Values.image.repository }}
{{- fail "image.repository contains a tag: move it to image.tag" }}
{{- end }}
{{- if and .Values.auth.enabled (not .Values.auth.secret) }}
{{- fail "root has no password: set auth.secret to the name of a Secret with it" }}
{{- end }}
{{- if and (eq .Values.compaction.mode "revision") (regexMatch "[hms]$" (toString .Values.compaction.retention)) }}
{{- fail "compaction.mode is revision: set compaction.retention to a number of revisions" }}
{{- end }}
{{- if ge (int .Values.offline.member) (int .Values.replicas) }}
{{- fail "offline.member names no pod: set it to a number below replicas" }}
{{- end }}
{{- end }}

{{/* Refuses a number of members that does not fit the StatefulSet or the volumes that exist. */}}
{{- define "coordd.checkReplicas" -}}
{{- $before := int (include "coordd.installedMembers" .) }}
{{- $after := int .Values.replicas }}
{{- $delete := printf "kubectl delete pvc --namespace %s" .Release.Namespace }}
{{- if not $before }}
{{- with include "coordd.existingClaims" (list . $after 7) }}
{{- fail (printf "an earlier installation has left volumes of more than %d members. Set replicas to its last number of members. If that was %d, delete the volumes of the removed members: %s%s" $after $after $delete .) }}
{{- end }}
{{- else }}
{{- with include "coordd.existingClaims" (list . $before $after) }}
{{- fail (printf "new members would get the volumes of removed ones, and could not start. Check with \"coordd status\" that the cluster is healthy, and delete these volumes: %s%s" $delete .) }}
{{- end }}
{{- if and .Values.offline.args (ne $before $after) }}
{{- fail (printf "members cannot be added or removed while they are stopped: keep replicas at %d while offline.args is set" $before) }}
{{- end }}
{{- if and (include "coordd.awaitsRebuild" .) (ne $before $after) }}
{{- fail (printf "members cannot be added or removed during a rebuild: keep replicas at %d until all pods are ready" $before) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Refuses changes that need stopped members, unless the members are stopped. */}}
{{- define "coordd.checkOffline" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "coordd.name" .) }}
{{- if and $set (not .Values.offline.args) }}
{{- $scheme := include "coordd.peerScheme" . }}
{{- if and $set.spec.replicas (ne $scheme (dig "metadata" "annotations" "coordd/peer-scheme" $scheme $set)) }}
{{- fail "members with different kinds of TLS cannot reach each other, so tls.peers.enabled and the use of clusterSecret cannot change pod by pod. Stop all members with this upgrade, by adding --set-json 'offline.args=[\"version\"]', and start them with another one when their pods are gone" }}
{{- end }}
{{- $directory := dig "metadata" "annotations" "coordd/directory" .Values.data.directory $set }}
{{- if ne $directory .Values.data.directory }}
{{- $job := lookup "batch/v1" "Job" .Release.Namespace (print $set.metadata.name "-offline") }}
{{- $path := printf "/var/lib/coordd/%s" .Values.data.directory }}
{{- $named := false }}
{{- range dig "spec" "template" "spec" "containers" list $job }}
{{- $args := print (join " " .args) " " | replace "--data-dir " "--data-dir=" | replace "/ " " " }}
{{- $named = or $named (contains (printf "--data-dir=%s " $path) $args) }}
{{- end }}
{{- if $set.spec.replicas }}
{{- fail (printf "the members run with the data in the directory %q: set data.directory to that" $directory) }}
{{- else if not $named }}
{{- fail (printf "no Job shows that the new directory has data, so the members could found an empty cluster there. Keep data.directory at %q, and check the new one with --set-json 'offline.args=[\"doctor\",\"--data-dir=%s\"]'. Then repeat this upgrade" $directory $path) }}
{{- else if not (dig "status" "succeeded" 0 $job) }}
{{- fail (printf "the Job %s has not succeeded, so the members could found an empty cluster in the new directory. Repeat it, or set data.directory to %q" $job.metadata.name $directory) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
