# Recording rules and alerts for coordd. docs/alerts.md says what to do for each alert.
# "coordd manual" prints the section that a runbook_url names.
#
# One cause fires one alert: the "unless" clauses hold back the alerts for its effects. Only an alert that fires holds
# another one back, so it comes earlier in the group, or is pending for a shorter time.
#
# Each cluster has a job of its own. Test changes with
#   promtool check rules rules.yml && promtool test rules rules_test.yml
groups:
  - name: coordd-records
    rules:
      # A job counts if its name begins with coordd, or if a member has answered in it within a day.
      - record: instance:coordd_up
        expr: up{job=~"coordd.*"} or up and on (job) last_over_time(coordd_format_level[1d])
      - record: instance:coordd_voter_up
        expr: instance:coordd_up unless on (job, instance) last_over_time(etcd_server_is_learner[1d]) == 1
      - record: instance:coordd_fsync_seconds:p99_5m
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])))
      - record: instance:coordd_commit_seconds:p99_5m
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(etcd_disk_backend_commit_duration_seconds_bucket[5m])))
      - record: instance:coordd_peer_round_trip_seconds:p99_5m
        expr: histogram_quantile(0.99, sum by (job, instance, To, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket[5m])))
      - record: job:coordd_request_seconds:p99_5m
        expr: histogram_quantile(0.99, sum by (job, type, le) (rate(etcd_server_request_duration_seconds_bucket[5m])))
      # Clients repeat elsewhere what a member refuses because it is slow or out of service.
      - record: job:coordd_failed_calls:ratio_5m
        expr: |
          sum by (job) (rate(grpc_server_handled_total{grpc_code=~"Unknown|Internal|Unavailable|DataLoss"}[5m])
              unless on (job, instance) max_over_time(coordd_refuses_when_slow[5m]) == 1
              unless on (job, instance) max_over_time(instance:coordd_out_of_service[5m]))
            / (sum by (job) (rate(grpc_server_handled_total[5m])) > 0)
            and on (job) instance:coordd_up
      - record: instance:coordd_space_used:ratio
        expr: etcd_mvcc_db_total_size_in_use_in_bytes / (etcd_server_quota_backend_bytes > 0)
      - record: instance:coordd_apply_lag:entries
        expr: etcd_server_proposals_committed_total - etcd_server_proposals_applied_total

  - name: coordd-alerts
    rules:
      - alert: CoorddQuorumLost
        expr: sum by (job) (instance:coordd_voter_up) < (count by (job) (instance:coordd_voter_up) + 1) / 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: voters that are up: {{ $value }}. The quorum is lost, so nobody can write."
          runbook_url: "docs/alerts.md#coorddquorumlost"
      - alert: CoorddNoLeader
        expr: |
          max by (job) (etcd_server_has_leader) == 0
            unless on (job) ALERTS{alertstate="firing", alertname="CoorddQuorumLost"}
        for: 90s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no member knows a leader. Nobody can write."
          runbook_url: "docs/alerts.md#coorddnoleader"
      - record: job:coordd_outage
        expr: max by (job) (ALERTS{alertstate="firing", alertname=~"Coordd(QuorumLost|NoLeader)"})
      - alert: CoorddDataDiffer
        expr: max by (job, server_id) (etcd_debugging_server_alarms{alarm_type="CORRUPT"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: the data of member {{ $labels.server_id }} differ from those of the majority."
          runbook_url: "docs/alerts.md#coordddatadiffer"
      - alert: CoorddSplit
        expr: max by (job, instance) (etcd_debugging_server_alarms{alarm_type="SPLIT"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} reports a split brain: two clusters have served clients. Choose one."
          runbook_url: "docs/alerts.md#coorddsplit"
      - alert: CoorddDiskHangs
        expr: max by (job, instance) (coordd_disk_hangs) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} has a disk that hangs."
          runbook_url: "docs/alerts.md#coordddiskhangs"
      - alert: CoorddSpaceFull
        expr: max by (job, server_id) (etcd_debugging_server_alarms{alarm_type="NOSPACE"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: member {{ $labels.server_id }} has reached its quota. The cluster refuses writes that need space."
          runbook_url: "docs/alerts.md#coorddspacefull"

      - alert: CoorddStandsAside
        expr: |
          max by (job, instance) (coordd_stands_aside) == 1
            unless on (job) max by (job) (etcd_server_has_leader) == 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} stands aside: it has quarantined itself, and serves no clients."
          runbook_url: "docs/alerts.md#coorddstandsaside"
      - alert: CoorddMemberWithoutLeader
        expr: |
          (etcd_server_has_leader == 0 or coordd_cut_off == 1) and on (job) max by (job) (etcd_server_has_leader) == 1
            unless on (job, instance) ALERTS{alertstate="firing", alertname=~"Coordd(DiskHangs|StandsAside)"}
            unless on (job) job:coordd_outage
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the leader, but other members can."
          runbook_url: "docs/alerts.md#coorddmemberwithoutleader"
      - record: instance:coordd_out_of_service
        expr: max by (job, instance) (ALERTS{alertstate="firing", alertname=~"Coordd(DiskHangs|StandsAside|MemberWithoutLeader)"})
      - alert: CoorddCallsFail
        expr: |
          job:coordd_failed_calls:ratio_5m > 0.05
            unless on (job) max_over_time(job:coordd_outage[5m])
            unless on (job) ALERTS{alertstate="firing", alertname="CoorddDataDiffer"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanizePercentage }} of the calls fail."
          runbook_url: "docs/alerts.md#coorddcallsfail"
      - alert: CoorddMemberDown
        expr: |
          instance:coordd_up == 0
            unless on (job) job:coordd_outage
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer. One more failure may stop the cluster."
          runbook_url: "docs/alerts.md#coorddmemberdown"
      # The finding is missing while the member is down, and ends after five minutes. The range joins the pieces.
      - alert: CoorddMemberCrashes
        expr: max by (job) (max_over_time(coordd_findings{check="member-crashes"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a member crashes repeatedly. Run coordd doctor before you restart another one."
          runbook_url: "docs/alerts.md#coorddmembercrashes"
      # Each voter reports the symptoms of all. The range joins a symptom that comes and goes.
      - alert: CoorddMemberSick
        expr: |
          max by (job, member, kind) (max_over_time(coordd_symptom{other=""}[2m])) == 1
            unless on (job) job:coordd_outage
            unless on (job) ALERTS{alertstate="firing", alertname="CoorddDiskHangs"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: member {{ $labels.member }} has a gray failure ({{ $labels.kind }}). Run coordd doctor before you restart another one."
          runbook_url: "docs/alerts.md#coorddmembersick"
      - alert: CoorddLinkSick
        expr: |
          max by (job, member, other, kind) (max_over_time(coordd_symptom{other!=""}[2m])) == 1
            unless on (job) job:coordd_outage
            unless on (job) ALERTS{alertstate="firing", alertname="CoorddMemberWithoutLeader"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the link from {{ $labels.member }} to {{ $labels.other }} has a gray failure ({{ $labels.kind }}). Run coordd doctor."
          runbook_url: "docs/alerts.md#coorddlinksick"
      # A member that is out of service loses its connections. An old read replica is no member, so it explains only its own.
      - alert: CoorddPeerUnreachable
        expr: |
          etcd_network_active_peers == 0 and on (job) min by (job) (instance:coordd_up) == 1
            unless on (job) job:coordd_outage
            unless on (job, instance) instance:coordd_out_of_service
            unless on (job) (instance:coordd_out_of_service unless on (job, instance) (coordd_stands_aside == 1 and on (job, instance) etcd_server_is_learner == 1))
            unless on (job) ALERTS{alertstate="firing", alertname="CoorddLinkSick"}
        for: 6m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not connected to member {{ $labels.Remote }}, although all members are up."
          runbook_url: "docs/alerts.md#coorddpeerunreachable"
      - alert: CoorddLeaderMoved
        expr: max by (job, kind) (increase(coordd_leader_moves_total[15m])) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.job }}: the cluster has replaced a slow or silent leader ({{ $labels.kind }}). coordd status names it."
          runbook_url: "docs/alerts.md#coorddleadermoved"
      - alert: CoorddLeaderChanges
        expr: |
          max by (job) (increase(etcd_server_leader_changes_seen_total[15m])) >= 4
            unless on (job) changes(process_start_time_seconds[20m]) > 0
            unless on (job) max_over_time(job:coordd_outage[15m])
            unless on (job) ALERTS{alertstate="firing", alertname=~"Coordd(DiskHangs|MemberSick|LinkSick)"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the leader changed {{ $value | humanize }} times in 15 minutes."
          runbook_url: "docs/alerts.md#coorddleaderchanges"
      - alert: CoorddSlowDisk
        expr: |
          (instance:coordd_fsync_seconds:p99_5m > 0.5 or instance:coordd_commit_seconds:p99_5m > 1)
            unless on (job, instance) instance:coordd_out_of_service
            unless on (job) ALERTS{alertstate="firing", alertname="CoorddMemberSick", kind=~"slow_disk|starved"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the disk needs {{ $value | humanizeDuration }} for a flush. Writes wait for it."
          runbook_url: "docs/alerts.md#coorddslowdisk"
      - alert: CoorddSlowNetwork
        expr: |
          instance:coordd_peer_round_trip_seconds:p99_5m > 0.15
            unless on (job) ALERTS{alertstate="firing", alertname=~"Coordd(MemberSick|LinkSick)", kind=~"slow_network|slow_link|starved"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a round trip to member {{ $labels.To }} takes {{ $value | humanizeDuration }}."
          runbook_url: "docs/alerts.md#coorddslownetwork"
      - alert: CoorddProposalsFail
        expr: |
          increase(etcd_server_proposals_failed_total[15m]) > 5
            unless on (job) max_over_time(job:coordd_outage[15m])
            unless on (job, instance) max_over_time(instance:coordd_out_of_service[15m])
            unless on (job) ALERTS{alertstate="firing", alertname=~"Coordd(CallsFail|MemberSick|LinkSick)"}
        for: 6m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanize }} writes ended with an unknown outcome in 15 minutes."
          runbook_url: "docs/alerts.md#coorddproposalsfail"
      - alert: CoorddReplicaLags
        expr: |
          max by (job, instance) (coordd_replica_lags) == 1
            unless on (job) job:coordd_outage
            unless on (job, instance) instance:coordd_out_of_service
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the read replica {{ $labels.instance }} does not keep up with the leader."
          runbook_url: "docs/alerts.md#coorddreplicalags"
      - alert: CoorddApplyLag
        expr: |
          instance:coordd_apply_lag:entries > 5000
            unless on (job, instance) instance:coordd_out_of_service
            unless on (job, instance) ALERTS{alertstate="firing", alertname="CoorddReplicaLags"}
            unless on (job) ALERTS{alertstate="firing", alertname=~"Coordd(DataDiffer|MemberSick)"}
        for: 6m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has yet to apply {{ $value }} committed entries. Its clients read stale data or wait."
          runbook_url: "docs/alerts.md#coorddapplylag"
      - alert: CoorddSpaceLow
        expr: |
          instance:coordd_space_used:ratio > 0.8
            unless on (job) ALERTS{alertstate="firing", alertname="CoorddSpaceFull"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of the quota is used."
          runbook_url: "docs/alerts.md#coorddspacelow"
      - alert: CoorddPrefixQuotaLow
        expr: |
          max by (job) (coordd_quota_keys / coordd_quota_max_keys) >= 0.8
          or max by (job) (coordd_quota_bytes / coordd_quota_max_bytes) >= 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a prefix has used {{ $value | humanizePercentage }} of its quota. coordd doctor names it."
          runbook_url: "docs/alerts.md#coorddprefixquotalow"
      - alert: CoorddBackupFails
        expr: |
          increase(coordd_backup_failures_total[1h]) > 0
            unless on (job) job:coordd_outage
            unless on (job, instance) instance:coordd_out_of_service
            unless on (job, instance) ALERTS{alertstate="firing", alertname="CoorddBackupMissing"}
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not save a backup for an hour."
          runbook_url: "docs/alerts.md#coorddbackupfails"
      - alert: CoorddBackupMissing
        expr: |
          time() - coordd_backup_last_success_timestamp_seconds > 2 * (coordd_backup_interval_seconds > 0) + 600
            unless on (job) job:coordd_outage
            unless on (job, instance) instance:coordd_out_of_service
            unless on (job, instance) ALERTS{alertstate="firing", alertname="CoorddBackupFails"}
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has saved no backup for two of its intervals."
          runbook_url: "docs/alerts.md#coorddbackupmissing"
      - alert: CoorddBackupSettingWrong
        expr: coordd_backup_wrong_settings > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has an invalid backup setting. Run coordd doctor."
          runbook_url: "docs/alerts.md#coorddbackupsettingwrong"
      # Of the three alerts for the archive, the first one that fires holds back the others.
      - alert: CoorddArchiveNotRestorable
        expr: |
          max by (job) (coordd_archive_problem unless on (job, instance) instance:coordd_out_of_service) > 0
            unless on (job) job:coordd_outage
            unless on (job) ALERTS{alertstate="firing", alertname=~"Coordd(Split|BackupSettingWrong|ArchiveBehind|ArchiveFails)"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a restore from the archive may not return the recent state of the cluster."
          runbook_url: "docs/alerts.md#coorddarchivenotrestorable"
      - alert: CoorddArchiveBehind
        expr: |
          coordd_archive_behind_seconds > 300
            unless on (job) job:coordd_outage
            unless on (job) ALERTS{alertstate="firing", alertname=~"Coordd(Split|BackupSettingWrong|ArchiveNotRestorable|ArchiveFails)"}
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the archive lacks the writes of the last {{ $value | humanizeDuration }}."
          runbook_url: "docs/alerts.md#coorddarchivebehind"
      - alert: CoorddArchiveFails
        expr: |
          (
            increase(coordd_archive_failures_total[10m]) > 0
            or coordd_archive_fork > 0
            or time() - (coordd_archive_last_gap_timestamp_seconds > 0) < 3600
          )
            unless on (job) job:coordd_outage
            unless on (job, instance) instance:coordd_out_of_service
            unless on (job) ALERTS{alertstate="firing", alertname=~"Coordd(Split|BackupSettingWrong|ArchiveNotRestorable|ArchiveBehind)"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the archive cannot be used, or has a fork or a gap."
          runbook_url: "docs/alerts.md#coorddarchivefails"
      - alert: CoorddCertificateExpires
        expr: coordd_tls_certificate_expiry_timestamp_seconds{use!="generated"} - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the certificate for {{ $labels.use }} expires in {{ $value | humanizeDuration }}."
          runbook_url: "docs/alerts.md#coorddcertificateexpires"
      # The metric has only credentials in the last quarter of their lifetime, so short-lived ones may be renewed in time.
      - alert: CoorddCredentialsExpire
        expr: min by (job) (coordd_credentials_expiry_timestamp_seconds) - time() < 30 * 86400
        for: 5m # a member needs a minute to learn of a renewal at another one
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a program uses credentials that {{ if gt $value 0.0 }}expire in {{ $value | humanizeDuration }}{{ else }}have expired{{ end }}."
          runbook_url: "docs/alerts.md#coorddcredentialsexpire"
      - alert: CoorddFilesLow
        expr: os_fd_used / os_fd_limit > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors."
          runbook_url: "docs/alerts.md#coorddfileslow"
      - alert: CoorddClientsLimited
        expr: increase(coordd_client_calls_refused_total[15m]) > 0 or increase(coordd_slow_readers_disconnected_total[15m]) > 0
        for: 5m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} limits a client that sends or reads too much."
          runbook_url: "docs/alerts.md#coorddclientslimited"

      # The programs that use the cluster. Their findings are advice, so they need rules of their own.
      - alert: CoorddServiceFails
        expr: max by (job, check) (coordd_findings{check=~"job-overdue|job-fails|shards-unowned|shards-fail"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: a job or group has the problem {{ $labels.check }}. Run coordd doctor."
          runbook_url: "docs/alerts.md#coorddservicefails"
      - alert: CoorddServicesUnchecked
        expr: min by (job) (coordd_findings{check="services-unchecked"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: no member can examine all jobs and groups. Run coordd doctor."
          runbook_url: "docs/alerts.md#coorddservicesunchecked"

      # Whatever coordd doctor finds, unless an alert above fires for the same fault. A pending alert may never fire, so it
      # counts only in the first 15 minutes of a finding. Those for backups are pending for longer. A member that stands
      # aside may describe another cluster.
      - record: job:coordd_findings
        expr: max by (job, check, severity) (coordd_findings unless on (job, instance) coordd_stands_aside == 1) > 0
      - record: job:coordd_uncovered_findings
        expr: |
          job:coordd_findings
          unless on (job) job:coordd_outage
          unless on (job, check) (coordd_findings_covered_by and on (job, alertname) (ALERTS{alertstate="firing"} or ALERTS{alertname=~"CoorddBackup.*"}))
          unless on (job, check) (coordd_findings_covered_by and on (job, alertname) ALERTS unless on (job, check) job:coordd_findings offset 15m)
      - alert: CoorddBroken
        expr: job:coordd_uncovered_findings{severity="broken"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: the check {{ $labels.check }} has a finding of severity broken. Run coordd doctor."
          runbook_url: "docs/checks.md#{{ $labels.check }}"
      - alert: CoorddUrgent
        expr: job:coordd_uncovered_findings{severity="urgent"} unless on (job, check) job:coordd_uncovered_findings{severity="broken"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the check {{ $labels.check }} has a finding of severity urgent. Run coordd doctor."
          runbook_url: "docs/checks.md#{{ $labels.check }}"
      - alert: CoorddChecksStale
        expr: min by (job) (coordd_findings_age_seconds) > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: no member has recent findings, so faults can go unnoticed. Run coordd doctor."
          runbook_url: "docs/alerts.md#coorddchecksstale"
