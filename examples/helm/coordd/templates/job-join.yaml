{{- /*
With authentication and without certificates for members, a new pod joins only after "member add". This Job announces each
pod that is no member yet. It is no hook: Helm's --wait would run a hook only when the new pods are ready, and the cluster
refuses to add many voters at once. So the Job runs beside the new pods, and repeats each step until that succeeds.
A Job cannot change, so each revision has its own.
*/}}
{{- if and (include "coordd.announces" .) (not .Values.offline.args) (not (include "coordd.awaitsRebuild" .)) }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "coordd.jobMetadata" (list . (print "-join-" .Release.Revision)) | nindent 2 }}
spec:
  # A new pod may wait days for a node.
  backoffLimit: 1000
  template:
    metadata:
      labels: {{ merge (dict "app.kubernetes.io/component" "join") (include "coordd.labels" . | fromYaml) .Values.podLabels | toJson }}
    spec:
      restartPolicy: OnFailure
      {{- include "coordd.pod" . | nindent 6 }}
      initContainers:
        {{- range $i, $url := include "coordd.urls" (list . .Values.tls.peers 2380) | splitList "," }}
        - name: add-{{ $i }}
          args: [member, add, --if-missing, "{{ include "coordd.name" $ }}-{{ $i }}", "--peer-urls={{ $url }}"]
          {{- include "coordd.command" $ | nindent 10 }}
        {{- end }}
      containers:
        - name: coordd
          args: [member, list]
          {{- include "coordd.command" . | nindent 10 }}
      {{- if .Values.tls.clients.enabled }}
      volumes:
        {{- include "coordd.tlsVolume" (list . "clients") | nindent 8 }}
      {{- end }}
{{- end }}
