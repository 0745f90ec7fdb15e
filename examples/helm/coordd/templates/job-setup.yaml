{{- /*
This Job makes the cluster match the values: it removes the members that have no pod in them, and enables authentication.
Each step may run again. The Job runs before pods are taken away, while these can still vote for their removal. A rollback
uses the Job of the earlier release, which cannot know how many pods there will be. So it names all possible ones.
Other upgrades do not wait for the Job, because they may have to repair a cluster that does not answer.
An upgrade that orders a rebuild runs no Job, because there is no quorum. The upgrade that clears the order runs it.
*/}}
{{- define "coordd.command" -}}
{{ include "coordd.container" . }}
env:
  {{- include "coordd.commandEnv" . | nindent 2 }}
  - {name: ETCDCTL_DIAL_TIMEOUT, value: 30s}
  - {name: ETCDCTL_COMMAND_TIMEOUT, value: 30s}
  {{- if .Values.auth.enabled }}
  - {name: ETCDCTL_USER, value: root}
  - name: ETCDCTL_PASSWORD
    valueFrom: {secretKeyRef: {name: {{ quote .Values.auth.secret }}, key: {{ quote .Values.auth.key }}}}
  {{- end }}
resources: {{ .Values.hook.resources | toJson }}
{{- if .Values.tls.clients.enabled }}
volumeMounts:
  {{- include "coordd.tlsMount" "clients" | nindent 2 }}
{{- else if include "coordd.secret" . }}
volumeMounts:
  {{- include "coordd.secretMount" . | nindent 2 }}
{{- end }}
{{- end }}

{{- /* "true" if new members must be announced, and otherwise "". */}}
{{- define "coordd.announces" -}}
{{ if and .Values.auth.enabled (not .Values.tls.peers.enabled) }}true{{ end }}
{{- end }}

{{- if not .Values.offline.args }}
{{- $shrinks := gt (int (include "coordd.installedMembers" .)) (int .Values.replicas) }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "coordd.jobMetadata" (list . "-setup") | nindent 2 }}
  annotations:
    {{- if include "coordd.awaitsRebuild" . }}
    helm.sh/hook: pre-rollback
    {{- else }}
    helm.sh/hook: post-install,{{ if $shrinks }}pre-upgrade,{{ end }}post-upgrade,pre-rollback
    {{- end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  activeDeadlineSeconds: {{ int64 .Values.hook.timeoutSeconds }}
  # For those who apply the output of helm template.
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{ merge (dict "app.kubernetes.io/component" "setup") (include "coordd.labels" . | fromYaml) .Values.podLabels | toJson }}
    spec:
      # A pod that has failed remains, with its log.
      restartPolicy: Never
      {{- include "coordd.pod" . | nindent 6 }}
      initContainers:
        {{- range $i := untilStep (int .Values.replicas) 7 1 | reverse }}
        - name: remove-{{ $i }}
          args: [member, remove, --if-exists, "{{ include "coordd.name" $ }}-{{ $i }}"]
          {{- include "coordd.command" $ | nindent 10 }}
        {{- if include "coordd.announces" $ }}
        # A member that was announced has no name until its pod has joined.
        - name: withdraw-{{ $i }}
          args: [member, remove, --if-exists, "http://{{ include "coordd.name" $ }}-{{ $i }}.{{ include "coordd.domain" $ }}:2380"]
          {{- include "coordd.command" $ | nindent 10 }}
        {{- end }}
        {{- end }}
      containers:
        - name: coordd
          args: {{ if .Values.auth.enabled }}[auth, enable, --add-root]{{ else }}[member, list]{{ end }}
          {{- include "coordd.command" . | nindent 10 }}
      {{- if .Values.tls.clients.enabled }}
      volumes:
        {{- include "coordd.tlsVolume" (list . "clients") | nindent 8 }}
      {{- else if include "coordd.secret" . }}
      volumes:
        {{- include "coordd.secretVolume" . | nindent 8 }}
      {{- end }}
{{- end }}
