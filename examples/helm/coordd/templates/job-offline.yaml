{{- if .Values.offline.args }}
{{- $pod := printf "%s-%d" (include "coordd.name" .) (int .Values.offline.member) }}
{{- $asMember := include "coordd.offlineAsMember" . }}
{{- /* With the flags of the member, the Job also has its extra items, unless offline has one in the same place. */}}
{{- $extra := dict }}
{{- range $list, $key := dict "extraEnv" "name" "extraVolumes" "name" "extraVolumeMounts" "mountPath" }}
{{- $own := index $.Values.offline $list | default list }}
{{- $taken := list }}
{{- range $own }}{{ $taken = append $taken (index . $key) }}{{ end }}
{{- $items := list }}
{{- range index $.Values $list }}
{{- if and $asMember (not (has (index . $key) $taken)) }}{{ $items = append $items . }}{{ end }}
{{- end }}
{{- $_ := set $extra $list (concat $items $own) }}
{{- end -}}
# Runs a command on the volumes of a stopped member. The Job remains for a while, because its log has the result.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "coordd.jobMetadata" (list . "-offline") | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  activeDeadlineSeconds: {{ int64 .Values.hook.timeoutSeconds }}
  # The first attempt may come before the member has stopped.
  backoffLimit: 2
  # Even a pod that has ended keeps its volumes from being deleted.
  ttlSecondsAfterFinished: 900
  template:
    metadata:
      labels: {{ merge (dict "app.kubernetes.io/component" "offline") (include "coordd.labels" . | fromYaml) .Values.podLabels | toJson }}
    spec:
      restartPolicy: Never
      {{- include "coordd.pod" . | nindent 6 }}
      containers:
        - name: coordd
          {{- include "coordd.container" . | nindent 10 }}
          args:
            {{- range .Values.offline.args }}
            - {{ include "coordd.literal" . }}
            {{- end }}
            {{- if $asMember }}
            {{- include "coordd.memberArgs" . | nindent 12 }}
            {{- end }}
          {{- if or $asMember (include "coordd.archiveEnv" .) $extra.extraEnv }}
          env:
            {{- if $asMember }}
            - {name: POD, value: {{ $pod }}}
            {{- end }}
            {{- include "coordd.archiveEnv" . | trim | nindent 12 }}
            {{- range $extra.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          {{- end }}
          resources: {{ .Values.resources | toJson }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- include "coordd.dataMounts" . | nindent 12 }}
            {{- include "coordd.archiveMount" . | trim | nindent 12 }}
            {{- if $asMember }}
            {{- include "coordd.keyMounts" . | trim | nindent 12 }}
            {{- end }}
            {{- range $extra.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- range $extra.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
        - {name: tmp, emptyDir: {}}
        - {name: data, persistentVolumeClaim: {claimName: data-{{ $pod }}}}
        {{- if .Values.backups.enabled }}
        - {name: backups, persistentVolumeClaim: {claimName: backups-{{ $pod }}}}
        {{- end }}
        {{- include "coordd.archiveVolume" . | trim | nindent 8 }}
        {{- if $asMember }}
        {{- include "coordd.keyVolumes" . | trim | nindent 8 }}
        {{- end }}
{{- end }}
