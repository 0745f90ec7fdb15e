{{- if .Values.offline.args }}
{{- $pod := printf "%s-%d" (include "coordd.name" .) (int .Values.offline.member) -}}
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
          {{- if or (include "coordd.archiveEnv" .) .Values.offline.extraEnv }}
          env: {{- include "coordd.archiveEnv" . | trim | nindent 12 }}
            {{- range .Values.offline.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          {{- end }}
          resources: {{ .Values.resources | toJson }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- include "coordd.dataMounts" . | nindent 12 }}
            {{- include "coordd.archiveMount" . | trim | nindent 12 }}
            {{- range .Values.offline.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- range .Values.offline.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
        - {name: tmp, emptyDir: {}}
        - {name: data, persistentVolumeClaim: {claimName: data-{{ $pod }}}}
        {{- if .Values.backups.enabled }}
        - {name: backups, persistentVolumeClaim: {claimName: backups-{{ $pod }}}}
        {{- end }}
        {{- include "coordd.archiveVolume" . | trim | nindent 8 }}
{{- end }}
