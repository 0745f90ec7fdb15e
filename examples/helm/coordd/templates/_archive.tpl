{{/* The values of an earlier release lack the key archive. Each result is empty, or begins with a new line. */}}

{{/* The flags for the archive. */}}
{{- define "coordd.archiveArgs" -}}
{{- $archive := .Values.archive | default dict }}
{{- $restore := or $archive.restore $archive.restoreRequired }}
{{- if $archive.url }}
{{- if contains "@" $archive.url }}{{ fail "archive.url must not contain credentials: set archive.secret" }}{{ end }}
{{- if and (hasPrefix "s3:" $archive.url) (not $archive.secret) (not (contains "credentials=iam" $archive.url)) }}
{{- fail "set archive.secret to a Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY" }}
{{- end }}
{{- $usable := hasPrefix "s3://" $archive.url }}
{{- range .Values.extraVolumeMounts }}
{{- $usable = or $usable (hasPrefix (print (trimSuffix "/" (toString .mountPath)) "/") (print (trimPrefix "file://" $archive.url) "/")) }}
{{- end }}
{{- if and $restore $archive.recipients (not $archive.identitySecret) }}
{{- fail "set archive.identitySecret, with which archive.restore decrypts the archive" }}
{{- end }}
- {{ include "coordd.literal" (print "--backup-url=" $archive.url) }}
{{- if hasKey $archive "retention" }}
- --backup-retention={{ $archive.retention }}
{{- end }}
{{- with $archive.recipients }}
{{- range . }}{{ if not (hasPrefix "age1" .) }}{{ fail "archive.recipients must be public keys of age, which begin with age1" }}{{ end }}{{ end }}
- {{ include "coordd.literal" (print "--backup-recipients=" (join "," .)) }}
{{- end }}
{{- if not $usable }}{{ fail "archive.url must be s3://BUCKET/PREFIX, or a directory that all members have in extraVolumeMounts" }}{{ end }}
{{- if $restore }}
- --backup-restore{{ if $archive.restoreRequired }}-required{{ end }}
{{- if $archive.identitySecret }}
{{- if not (include "coordd.encrypts" .) }}
{{- fail "set archive.recipients, or remove archive.identitySecret for a readable archive: members with only an identity upload nothing" }}
{{- end }}
{{- end }}
{{- end }}
{{- $reads := or $restore .Values.rebuild (include "coordd.offlineAsMember" .) }}
{{- if and $reads $archive.identitySecret (include "coordd.encrypts" .) }}
- --backup-identity-file=/etc/coordd/archive/identity
{{- end }}
{{- else if or $restore $archive.secret $archive.recipients }}
{{- fail "set archive.url, without which the other values of archive have no effect" }}
{{- end }}
{{- end }}

{{/* The variables with the keys for the bucket. */}}
{{- define "coordd.archiveEnv" -}}
{{- with $secret := (.Values.archive).secret }}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
- {name: {{ . }}, valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: {{ . }}}}}
{{- end }}
{{- end }}
{{- end }}

{{/* Not empty if the archive is encrypted. */}}
{{- define "coordd.encrypts" -}}
{{- if or (.Values.archive).recipients (regexMatch "(?i)backup.recipients" (toJson (list .Values.extraArgs .Values.extraEnv))) }}
true
{{- end }}
{{- end }}

{{/* Not empty if members need the identity file, which decrypts the whole archive. */}}
{{- define "coordd.membersDecrypt" -}}
{{- $byHand := contains "/etc/coordd/archive/" (toJson (list .Values.extraArgs .Values.extraEnv)) }}
{{- if or (.Values.archive).restore (.Values.archive).restoreRequired .Values.rebuild $byHand }}
true
{{- end }}
{{- end }}

{{/* The mount of coordd.archiveVolume. */}}
{{- define "coordd.archiveMount" -}}
{{- if (.Values.archive).identitySecret }}
- {name: archive-identity, mountPath: /etc/coordd/archive, readOnly: true}
{{- end }}
{{- end }}

{{/* The volume with the identity file. */}}
{{- define "coordd.archiveVolume" -}}
{{- with (.Values.archive).identitySecret }}
- {name: archive-identity, secret: {secretName: {{ quote . }}, items: [{key: identity, path: identity}]}}
{{- end }}
{{- end }}
