{{- include "coordd.checkValues" . }}
{{- include "coordd.checkReplicas" . }}
{{- include "coordd.checkOffline" . }}
{{- $name := include "coordd.name" . }}
{{- $domain := include "coordd.domain" . }}
{{- $clients := include "coordd.scheme" (list . .Values.tls.clients) }}
{{- $peers := include "coordd.scheme" (list . .Values.tls.peers) }}
{{- /* While members are stopped, the annotation keeps their last directory, so that coordd.checkOffline sees a change. */}}
{{- $directory := .Values.data.directory }}
{{- if .Values.offline.args }}
{{- $directory = dig "metadata" "annotations" "coordd/directory" $directory (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- end }}
{{- $retention := .Values.compaction.retention -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "coordd.metadata" (list . "") | nindent 2 }}
  annotations:
    coordd/members: {{ int .Values.replicas | quote }}
    coordd/peer-scheme: {{ include "coordd.peerScheme" . }}
    coordd/directory: {{ quote $directory }}
spec:
  replicas: {{ if .Values.offline.args }}0{{ else }}{{ int .Values.replicas }}{{ end }}
  serviceName: {{ $name }}-members
  # No member is ready before a majority runs.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "coordd.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{ merge (include "coordd.selector" . | fromYaml) .Values.podLabels | toJson }}
      annotations: {{ .Values.podAnnotations | toJson }}
    spec:
      {{- include "coordd.pod" . | nindent 6 }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity: {{ toJson . }}
        {{- end }}
        {{- $members := dict "matchLabels" (include "coordd.selector" . | fromYaml) | toJson }}
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {{ $members }}}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {topologyKey: topology.kubernetes.io/zone, labelSelector: {{ $members }}}
            {{- if eq .Values.antiAffinity "preferred" }}
            - weight: 100
              podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {{ $members }}}
            {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- range . }}
        - {{ deepCopy . | mergeOverwrite (hasKey . "labelSelector" | ternary dict (dict "labelSelector" (fromJson $members))) | toJson }}
        {{- end }}
      {{- end }}
      containers:
        - name: coordd
          {{- include "coordd.container" . | nindent 10 }}
          args:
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
            {{- include "coordd.archiveArgs" . | trim | nindent 12 }}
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
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            {{- include "coordd.commandEnv" . | nindent 12 }}
            {{- include "coordd.archiveEnv" . | trim | nindent 12 }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # This probe also succeeds while the member waits for the others, or opens large data.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ .Values.resources | toJson }}
          volumeMounts:
            {{- include "coordd.dataMounts" . | nindent 12 }}
            {{- if include "coordd.membersDecrypt" . }}
            {{- include "coordd.archiveMount" . | trim | nindent 12 }}
            {{- end }}
            - {name: tmp, mountPath: /tmp}
            {{- if include "coordd.secret" . }}
            {{- include "coordd.secretMount" . | nindent 12 }}
            {{- end }}
            {{- range $use := list "clients" "peers" }}
            {{- if (index $.Values.tls $use).enabled }}
            {{- include "coordd.tlsMount" $use | nindent 12 }}
            {{- end }}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        # The root file system is read-only, but a large revert and a snapshot for etcd need temporary files.
        - {name: tmp, emptyDir: {}}
        {{- if include "coordd.secret" . }}
        {{- include "coordd.secretVolume" . | nindent 8 }}
        {{- end }}
        {{- range $use := list "clients" "peers" }}
        {{- if (index $.Values.tls $use).enabled }}
        {{- include "coordd.tlsVolume" (list $ $use) | nindent 8 }}
        {{- end }}
        {{- end }}
        {{- if include "coordd.membersDecrypt" . }}
        {{- include "coordd.archiveVolume" . | trim | nindent 8 }}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  # Kubernetes keeps these volumes when their pods are gone. Otherwise, stopping all members would delete the data.
  persistentVolumeClaimRetentionPolicy: {whenScaled: Retain, whenDeleted: {{ .Values.data.whenDeleted | default "Retain" }}}
  volumeClaimTemplates:
    {{- range $use := .Values.backups.enabled | ternary (list "data" "backups") (list "data") }}
    {{- $volume := index $.Values $use }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: {{ $use }}{{ with $.Values.data.annotations }}, annotations: {{ toJson . }}{{ end }}}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ quote $volume.size }}}}
        {{- with $volume.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
    {{- end }}
