# promtool test rules rules_test.yml
#
# The first test has healthy members, which cause no alert. In each of the others, one alert fires.
rule_files: [rules.yml]
evaluation_interval: 1m

tests:
  - name: healthy members
    interval: 1m
    input_series:
      - {series: 'up{job="coordd", instance="a"}', values: '1x60'}
      - {series: 'up{job="coordd", instance="b"}', values: '1x60'}
      - {series: 'up{job="coordd", instance="c"}', values: '1x2 0x1 1x57'} # restarted
      - {series: 'etcd_server_has_leader{job="coordd", instance="a"}', values: '1x60'}
      - {series: 'etcd_server_has_leader{job="coordd", instance="b"}', values: '1x10 0 1x50'}
      - {series: 'etcd_debugging_server_alarms{job="coordd", instance="a", server_id="1", alarm_type="CORRUPT"}', values: '0x60'}
      - {series: 'etcd_debugging_server_alarms{job="coordd", instance="a", server_id="1", alarm_type="NOSPACE"}', values: '0x60'}
      - {series: 'grpc_server_handled_total{job="coordd", instance="a", grpc_code="OK"}', values: '0+100x60'}
      - {series: 'grpc_server_handled_total{job="coordd", instance="a", grpc_code="Unavailable"}', values: '0+1x60'}
      - {series: 'etcd_network_active_peers{job="coordd", instance="a", Remote="2"}', values: '1x60'}
      - {series: 'etcd_server_leader_changes_seen_total{job="coordd", instance="a"}', values: '1x10 2x50'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="coordd", instance="a", le="0.008"}', values: '0+100x60'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="coordd", instance="a", le="+Inf"}', values: '0+100x60'}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{job="coordd", instance="a", le="0.016"}', values: '0+100x60'}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{job="coordd", instance="a", le="+Inf"}', values: '0+100x60'}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="coordd", instance="a", To="2", le="0.0016"}', values: '0+100x60'}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="coordd", instance="a", To="2", le="+Inf"}', values: '0+100x60'}
      - {series: 'etcd_server_proposals_failed_total{job="coordd", instance="a"}', values: '0x30 1x30'}
      - {series: 'etcd_server_proposals_committed_total{job="coordd", instance="a"}', values: '0+60000x60'}
      - {series: 'etcd_server_proposals_applied_total{job="coordd", instance="a"}', values: '0+60000x60'}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="coordd", instance="a"}', values: '1e9x60'}
      - {series: 'etcd_server_quota_backend_bytes{job="coordd", instance="a"}', values: '2e9x60'}
      - {series: 'coordd_backup_failures_total{job="coordd", instance="a"}', values: '0x60'}
      - {series: 'coordd_archive_behind_seconds{job="coordd", instance="a"}', values: '1x60'}
      - {series: 'coordd_archive_failures_total{job="coordd", instance="a"}', values: '0x60'}
      - {series: 'coordd_archive_fork{job="coordd", instance="a"}', values: '0x60'}
      - {series: 'coordd_archive_last_gap_timestamp_seconds{job="coordd", instance="a"}', values: '0x60'}
      - {series: 'coordd_tls_certificate_expiry_timestamp_seconds{job="coordd", instance="a", use="clients"}', values: '3e6x60'}
      - {series: 'os_fd_used{job="coordd", instance="a"}', values: '100x60'}
      - {series: 'os_fd_limit{job="coordd", instance="a"}', values: '1024x60'}
      - {series: 'coordd_client_calls_refused_total{job="coordd", instance="a", flag="--max-client-calls"}', values: '0x60'}
      - {series: 'coordd_slow_readers_disconnected_total{job="coordd", instance="a"}', values: '0x60'}
    promql_expr_test:
      - expr: job:coordd_failed_calls:ratio_5m
        eval_time: 59m
        exp_samples: [{labels: 'job:coordd_failed_calls:ratio_5m{job="coordd"}', value: 0.009900990099009901}]
      - expr: instance:coordd_space_used:ratio
        eval_time: 59m
        exp_samples: [{labels: 'instance:coordd_space_used:ratio{job="coordd", instance="a"}', value: 0.5}]
    alert_rule_test:
      - {alertname: CoorddQuorumLost, eval_time: 59m}
      - {alertname: CoorddNoLeader, eval_time: 59m}
      - {alertname: CoorddDataDiffer, eval_time: 59m}
      - {alertname: CoorddSpaceFull, eval_time: 59m}
      - {alertname: CoorddCallsFail, eval_time: 59m}
      - {alertname: CoorddMemberDown, eval_time: 59m}
      - {alertname: CoorddMemberWithoutLeader, eval_time: 59m}
      - {alertname: CoorddPeerUnreachable, eval_time: 59m}
      - {alertname: CoorddLeaderChanges, eval_time: 59m}
      - {alertname: CoorddSlowDisk, eval_time: 59m}
      - {alertname: CoorddSlowNetwork, eval_time: 59m}
      - {alertname: CoorddProposalsFail, eval_time: 59m}
      - {alertname: CoorddApplyLag, eval_time: 59m}
      - {alertname: CoorddSpaceLow, eval_time: 59m}
      - {alertname: CoorddReplicaLags, eval_time: 59m}
      - {alertname: CoorddPrefixQuotaLow, eval_time: 59m}
      - {alertname: CoorddBackupFails, eval_time: 59m}
      - {alertname: CoorddBackupMissing, eval_time: 59m}
      - {alertname: CoorddBackupSettingWrong, eval_time: 59m}
      - {alertname: CoorddArchiveNotRestorable, eval_time: 59m}
      - {alertname: CoorddArchiveBehind, eval_time: 59m}
      - {alertname: CoorddArchiveFails, eval_time: 59m}
      - {alertname: CoorddCertificateExpires, eval_time: 59m}
      - {alertname: CoorddCredentialsExpire, eval_time: 59m}
      - {alertname: CoorddFilesLow, eval_time: 59m}
      - {alertname: CoorddMemberCrashes, eval_time: 59m}
      - {alertname: CoorddClientsLimited, eval_time: 59m}

  - name: CoorddQuorumLost
    interval: 1m
    input_series:
      - {series: 'up{job="coordd", instance="a"}', values: '1x9'}
      - {series: 'up{job="coordd", instance="b"}', values: '1x1 0x8'}
      - {series: 'up{job="coordd", instance="c"}', values: '1x1 0x8'}
      - {series: 'up{job="coordd", instance="replica"}', values: '1x9'}
      - {series: 'etcd_server_is_learner{job="coordd", instance="replica"}', values: '1x9'}
      - {series: 'up{job="coordd-2", instance="voter"}', values: '1x9'}
      - {series: 'up{job="coordd-2", instance="replica"}', values: '1 0x8'}
      - {series: 'etcd_server_is_learner{job="coordd-2", instance="replica"}', values: '1 stale'}
    alert_rule_test:
      - {alertname: CoorddQuorumLost, eval_time: 2m}
      - alertname: CoorddQuorumLost
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, job: coordd}
            exp_annotations: {summary: "coordd: voters that are up: 1. The quorum is lost, so nobody can write.", runbook_url: "docs/alerts.md#coorddquorumlost"}

  - name: CoorddNoLeader
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{job="coordd", instance="a"}', values: '1 0x9'}
      - {series: 'etcd_server_has_leader{job="coordd", instance="b"}', values: '1 0x9'}
    alert_rule_test:
      - {alertname: CoorddNoLeader, eval_time: 1m}
      - alertname: CoorddNoLeader
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: coordd}
            exp_annotations: {summary: "coordd: no member knows a leader. Nobody can write.", runbook_url: "docs/alerts.md#coorddnoleader"}

  - name: CoorddDataDiffer
    interval: 1m
    input_series:
      - {series: 'etcd_debugging_server_alarms{job="coordd", instance="a", server_id="7b", alarm_type="CORRUPT"}', values: '0 1x9'}
    alert_rule_test:
      - {alertname: CoorddDataDiffer, eval_time: 0m}
      - alertname: CoorddDataDiffer
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: coordd, server_id: "7b"}
            exp_annotations: {summary: "coordd: the data of member 7b differ from those of the majority.", runbook_url: "docs/alerts.md#coordddatadiffer"}

  - name: CoorddSplit
    interval: 1m
    input_series:
      - {series: 'etcd_debugging_server_alarms{alarm_type="SPLIT", job="coordd", instance="a"}', values: '0 1x9'}
    alert_rule_test:
      - {alertname: CoorddSplit, eval_time: 0m}
      - alertname: CoorddSplit
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: coordd, instance: a}
            exp_annotations: {summary: "coordd: a reports a split brain: two clusters have served clients. Choose one.", runbook_url: "docs/alerts.md#coorddsplit"}

  - name: CoorddDiskHangs
    interval: 1m
    input_series:
      - {series: 'coordd_disk_hangs{job="coordd", instance="a"}', values: '0 1x9'}
    alert_rule_test:
      - {alertname: CoorddDiskHangs, eval_time: 0m}
      - alertname: CoorddDiskHangs
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: coordd, instance: a}
            exp_annotations: {summary: "coordd: a has a disk that hangs.", runbook_url: "docs/alerts.md#coordddiskhangs"}

  - name: CoorddStandsAside
    interval: 1m
    input_series:
      - {series: 'coordd_stands_aside{job="coordd", instance="a"}', values: '0 1x9'}
    alert_rule_test:
      - {alertname: CoorddStandsAside, eval_time: 0m}
      - alertname: CoorddStandsAside
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: a}
            exp_annotations: {summary: "coordd: a stands aside: it has quarantined itself, and serves no clients.", runbook_url: "docs/alerts.md#coorddstandsaside"}

  - name: CoorddSpaceFull
    interval: 1m
    input_series:
      - {series: 'etcd_debugging_server_alarms{job="coordd", instance="a", server_id="7b", alarm_type="NOSPACE"}', values: '0 1x9'}
    alert_rule_test:
      - {alertname: CoorddSpaceFull, eval_time: 0m}
      - alertname: CoorddSpaceFull
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: coordd, server_id: "7b"}
            exp_annotations: {summary: "coordd: member 7b has reached its quota. The cluster refuses writes that need space.", runbook_url: "docs/alerts.md#coorddspacefull"}

  - name: CoorddCallsFail
    interval: 1m
    input_series:
      - {series: 'grpc_server_handled_total{job="coordd", instance="a", grpc_code="OK"}', values: '0+90x20'}
      - {series: 'grpc_server_handled_total{job="coordd", instance="a", grpc_code="Unavailable"}', values: '0+10x20'}
      - {series: 'up{job="coordd", instance="a"}', values: '1x20'}
      - {series: 'grpc_server_handled_total{job="shop", instance="s", grpc_code="Unavailable"}', values: '0+10x20'}
      - {series: 'up{job="shop", instance="s"}', values: '1x20'}
    alert_rule_test:
      - {alertname: CoorddCallsFail, eval_time: 3m}
      - alertname: CoorddCallsFail
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: coordd}
            exp_annotations: {summary: "coordd: 10% of the calls fail.", runbook_url: "docs/alerts.md#coorddcallsfail"}

  - name: the refusals of a slow member are no failures
    interval: 1m
    input_series:
      - {series: 'grpc_server_handled_total{job="coordd", instance="a", grpc_code="Unavailable"}', values: '0+10x20'}
      - {series: 'coordd_refuses_when_slow{job="coordd", instance="a"}', values: '1x20'}
      - {series: 'up{job="coordd", instance="a"}', values: '1x20'}
    alert_rule_test:
      - {alertname: CoorddCallsFail, eval_time: 15m}

  - name: a job that has kept the name of etcd
    interval: 1m
    input_series:
      - {series: 'up{job="kube-etcd", instance="a"}', values: '1 0x20'}
      - {series: 'up{job="kube-etcd", instance="b"}', values: '1x21'}
      - {series: 'up{job="kube-etcd", instance="c"}', values: '1x21'}
      - {series: 'coordd_format_level{job="kube-etcd", instance="a"}', values: '4 stale'}
      - {series: 'up{job="real-etcd", instance="b"}', values: '0x21'}
    alert_rule_test:
      - alertname: CoorddMemberDown
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: kube-etcd, instance: a}
            exp_annotations: {summary: "a does not answer. One more failure may stop the cluster.", runbook_url: "docs/alerts.md#coorddmemberdown"}

  - name: CoorddMemberDown
    interval: 1m
    input_series:
      - {series: 'up{job="coordd", instance="a"}', values: '1x9'}
      - {series: 'up{job="coordd", instance="b"}', values: '1x9'}
      - {series: 'up{job="coordd", instance="c"}', values: '1 0x8'}
    alert_rule_test:
      - {alertname: CoorddMemberDown, eval_time: 2m}
      - alertname: CoorddMemberDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: c}
            exp_annotations: {summary: "c does not answer. One more failure may stop the cluster.", runbook_url: "docs/alerts.md#coorddmemberdown"}

  - name: CoorddMemberWithoutLeader
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{job="coordd", instance="a"}', values: '1x9'}
      - {series: 'etcd_server_has_leader{job="coordd", instance="b"}', values: '1 0x9'}
      - {series: 'etcd_server_has_leader{job="coordd", instance="c"}', values: '1x9'} # hears the leader, but gets no answers
      - {series: 'coordd_cut_off{job="coordd", instance="c"}', values: '0 1x9'}
    alert_rule_test:
      - {alertname: CoorddMemberWithoutLeader, eval_time: 2m}
      - alertname: CoorddMemberWithoutLeader
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: b}
            exp_annotations: {summary: "b cannot reach the leader, but other members can.", runbook_url: "docs/alerts.md#coorddmemberwithoutleader"}
          - exp_labels: {severity: warning, job: coordd, instance: c}
            exp_annotations: {summary: "c cannot reach the leader, but other members can.", runbook_url: "docs/alerts.md#coorddmemberwithoutleader"}

  - name: CoorddPeerUnreachable
    interval: 1m
    input_series:
      - {series: 'up{job="coordd", instance="a"}', values: '1x20'}
      - {series: 'up{job="coordd", instance="b"}', values: '1x20'}
      - {series: 'etcd_network_active_peers{job="coordd", instance="a", Remote="7b"}', values: '1 0x20'}
    alert_rule_test:
      - {alertname: CoorddPeerUnreachable, eval_time: 5m}
      - alertname: CoorddPeerUnreachable
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: a, Remote: "7b"}
            exp_annotations: {summary: "a is not connected to member 7b, although all members are up.", runbook_url: "docs/alerts.md#coorddpeerunreachable"}

  - name: CoorddLeaderChanges
    interval: 1m
    input_series:
      - {series: 'etcd_server_leader_changes_seen_total{job="coordd", instance="a"}', values: '0+1x40'}
    alert_rule_test:
      - {alertname: CoorddLeaderChanges, eval_time: 2m}
      - alertname: CoorddLeaderChanges
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd}
            exp_annotations: {summary: "coordd: the leader changed 15 times in 15 minutes.", runbook_url: "docs/alerts.md#coorddleaderchanges"}

  - name: a rolling restart changes the leader
    interval: 1m
    input_series:
      - {series: 'etcd_server_leader_changes_seen_total{job="coordd", instance="a"}', values: '1x4 2 3 1 2 3x30'}
      - {series: 'process_start_time_seconds{job="coordd", instance="a"}', values: '0x6 420x32'}
    alert_rule_test:
      - {alertname: CoorddLeaderChanges, eval_time: 16m}

  - name: CoorddMemberCrashes
    interval: 1m
    input_series:
      - {series: 'coordd_findings{job="coordd", instance="a", check="member-crashes", severity="urgent"}', values: '0 1x4 0x2 1 0x30'}
    alert_rule_test:
      - alertname: CoorddMemberCrashes
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd}
            exp_annotations:
              summary: "coordd: a member crashes repeatedly. Run coordd doctor before you restart another one."
              runbook_url: "docs/alerts.md#coorddmembercrashes"
      - {alertname: CoorddMemberCrashes, eval_time: 30m}

  - name: CoorddSlowDisk
    interval: 1m
    input_series:
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="coordd", instance="a", le="0.512"}', values: '0+10x30'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="coordd", instance="a", le="1.024"}', values: '0+500x30'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="coordd", instance="a", le="+Inf"}', values: '0+500x30'}
    alert_rule_test:
      - {alertname: CoorddSlowDisk, eval_time: 9m}
      - alertname: CoorddSlowDisk
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: a}
            exp_annotations: {summary: "a: the disk needs 1.019s for a flush. Writes wait for it.", runbook_url: "docs/alerts.md#coorddslowdisk"}

  - name: CoorddSlowNetwork
    interval: 1m
    input_series:
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="coordd", instance="a", To="7b", le="0.1"}', values: '0x30'}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="coordd", instance="a", To="7b", le="0.2"}', values: '0+10x30'}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="coordd", instance="a", To="7b", le="+Inf"}', values: '0+10x30'}
    alert_rule_test:
      - {alertname: CoorddSlowNetwork, eval_time: 9m}
      - alertname: CoorddSlowNetwork
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: a, To: "7b"}
            exp_annotations: {summary: "a: a round trip to member 7b takes 199ms.", runbook_url: "docs/alerts.md#coorddslownetwork"}

  - name: CoorddProposalsFail
    interval: 1m
    input_series:
      - {series: 'etcd_server_proposals_failed_total{job="coordd", instance="a"}', values: '0+1x40'}
    alert_rule_test:
      - {alertname: CoorddProposalsFail, eval_time: 5m}
      - alertname: CoorddProposalsFail
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: a}
            exp_annotations: {summary: "a: 15 writes ended with an unknown outcome in 15 minutes.", runbook_url: "docs/alerts.md#coorddproposalsfail"}

  - name: CoorddApplyLag
    interval: 1m
    input_series:
      - {series: 'etcd_server_proposals_committed_total{job="coordd", instance="a"}', values: '16000x20'}
      - {series: 'etcd_server_proposals_applied_total{job="coordd", instance="a"}', values: '10000x20'}
    alert_rule_test:
      - {alertname: CoorddApplyLag, eval_time: 4m}
      - alertname: CoorddApplyLag
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: a}
            exp_annotations: {summary: "a has yet to apply 6000 committed entries. Its clients read stale data or wait.", runbook_url: "docs/alerts.md#coorddapplylag"}

  - name: CoorddSpaceLow
    interval: 1m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="coordd", instance="a"}', values: '1.8e9x20'}
      - {series: 'etcd_server_quota_backend_bytes{job="coordd", instance="a"}', values: '2e9x20'}
    alert_rule_test:
      - {alertname: CoorddSpaceLow, eval_time: 9m}
      - alertname: CoorddSpaceLow
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: a}
            exp_annotations: {summary: "a: 90% of the quota is used.", runbook_url: "docs/alerts.md#coorddspacelow"}

  - name: CoorddReplicaLags
    interval: 1m
    input_series:
      - {series: 'coordd_replica_lags{job="coordd", instance="a"}', values: '0 1x9'}
    alert_rule_test:
      - {alertname: CoorddReplicaLags, eval_time: 5m}
      - alertname: CoorddReplicaLags
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: a}
            exp_annotations: {summary: "coordd: the read replica a does not keep up with the leader.", runbook_url: "docs/alerts.md#coorddreplicalags"}

  - name: CoorddPrefixQuotaLow
    interval: 1m
    input_series:
      - {series: 'coordd_quota_keys{job="coordd", instance="a"}', values: '1x20'}
      - {series: 'coordd_quota_max_keys{job="coordd", instance="a"}', values: '10x20'}
      - {series: 'coordd_quota_bytes{job="coordd", instance="a"}', values: '900x20'}
      - {series: 'coordd_quota_max_bytes{job="coordd", instance="a"}', values: '1000x20'}
    alert_rule_test:
      - {alertname: CoorddPrefixQuotaLow, eval_time: 9m}
      - alertname: CoorddPrefixQuotaLow
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd}
            exp_annotations: {summary: "coordd: a prefix has used 90% of its quota. coordd doctor names it.", runbook_url: "docs/alerts.md#coorddprefixquotalow"}

  - name: CoorddBackupFails
    interval: 1m
    input_series:
      - {series: 'coordd_backup_failures_total{job="coordd", instance="a"}', values: '0+1x90'}
    alert_rule_test:
      - {alertname: CoorddBackupFails, eval_time: 50m}
      - alertname: CoorddBackupFails
        eval_time: 80m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: a}
            exp_annotations: {summary: "a could not save a backup for an hour.", runbook_url: "docs/alerts.md#coorddbackupfails"}

  - name: CoorddBackupMissing
    interval: 1m
    input_series:
      - {series: 'coordd_backup_interval_seconds{job="coordd", instance="a"}', values: '600x90'}
      - {series: 'coordd_backup_last_success_timestamp_seconds{job="coordd", instance="a"}', values: '0x90'}
      - {series: 'coordd_backup_interval_seconds{job="coordd", instance="saves"}', values: '600x90'}
      - {series: 'coordd_backup_last_success_timestamp_seconds{job="coordd", instance="saves"}', values: '0+60x90'}
      - {series: 'coordd_backup_interval_seconds{job="coordd", instance="none"}', values: '0x90'}
      - {series: 'coordd_backup_last_success_timestamp_seconds{job="coordd", instance="none"}', values: '0x90'}
    alert_rule_test:
      - {alertname: CoorddBackupMissing, eval_time: 55m}
      - alertname: CoorddBackupMissing
        eval_time: 65m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: a}
            exp_annotations: {summary: "a has saved no backup for two of its intervals.", runbook_url: "docs/alerts.md#coorddbackupmissing"}

  - name: CoorddBackupSettingWrong
    interval: 1m
    input_series:
      - {series: 'coordd_backup_wrong_settings{job="coordd", instance="a"}', values: '0x3 1x3'}
    alert_rule_test:
      - {alertname: CoorddBackupSettingWrong, eval_time: 2m}
      - alertname: CoorddBackupSettingWrong
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: a}
            exp_annotations: {summary: "a has an invalid backup setting. Run coordd doctor.", runbook_url: "docs/alerts.md#coorddbackupsettingwrong"}

  - name: CoorddArchiveNotRestorable
    interval: 1m
    input_series:
      - {series: 'coordd_archive_problem{job="coordd", instance="a"}', values: '1x6 0x10'}
      - {series: 'coordd_archive_problem{job="coordd", instance="b"}', values: '0x5 1x10'}
    alert_rule_test:
      - {alertname: CoorddArchiveNotRestorable, eval_time: 9m}
      - alertname: CoorddArchiveNotRestorable
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd}
            exp_annotations: {summary: "coordd: a restore from the archive may not return the recent state of the cluster.", runbook_url: "docs/alerts.md#coorddarchivenotrestorable"}

  - name: CoorddArchiveBehind
    interval: 1m
    input_series:
      - {series: 'coordd_archive_behind_seconds{job="coordd", instance="a"}', values: '0+60x10'}
    alert_rule_test:
      - {alertname: CoorddArchiveBehind, eval_time: 5m}
      - alertname: CoorddArchiveBehind
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: a}
            exp_annotations: {summary: "a: the archive lacks the writes of the last 6m 0s.", runbook_url: "docs/alerts.md#coorddarchivebehind"}

  - name: CoorddArchiveFails
    interval: 1m
    input_series:
      - {series: 'coordd_archive_failures_total{job="coordd", instance="a"}', values: '0+1x30 30x60'}
      - {series: 'coordd_archive_failures_total{job="coordd", instance="once"}', values: '0 1x90'}
      - {series: 'coordd_archive_fork{job="coordd", instance="b"}', values: '1x30 0x60'}
      - {series: 'coordd_archive_last_gap_timestamp_seconds{job="coordd", instance="c"}', values: '0 60x90'}
    alert_rule_test:
      - alertname: CoorddArchiveFails
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: a}
            exp_annotations: {summary: "a: the archive cannot be used, or has a fork or a gap.", runbook_url: "docs/alerts.md#coorddarchivefails"}
          - exp_labels: {severity: warning, job: coordd, instance: b}
            exp_annotations: {summary: "b: the archive cannot be used, or has a fork or a gap.", runbook_url: "docs/alerts.md#coorddarchivefails"}
          - exp_labels: {severity: warning, job: coordd, instance: c}
            exp_annotations: {summary: "c: the archive cannot be used, or has a fork or a gap.", runbook_url: "docs/alerts.md#coorddarchivefails"}
      - {alertname: CoorddArchiveFails, eval_time: 70m}

  - name: CoorddCertificateExpires
    interval: 1m
    input_series:
      - {series: 'coordd_tls_certificate_expiry_timestamp_seconds{job="coordd", instance="a", use="clients"}', values: '1e9 86460x9'}
      - {series: 'coordd_tls_certificate_expiry_timestamp_seconds{job="coordd", instance="b", use="generated"}', values: '0x10'}
    alert_rule_test:
      - {alertname: CoorddCertificateExpires, eval_time: 0m}
      - alertname: CoorddCertificateExpires
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: a, use: clients}
            exp_annotations: {summary: "a: the certificate for clients expires in 1d 0h 0m 0s.", runbook_url: "docs/alerts.md#coorddcertificateexpires"}

  - name: CoorddCredentialsExpire
    interval: 1m
    input_series:
      - {series: 'coordd_credentials_expiry_timestamp_seconds{job="coordd", instance="a"}', values: '2592000x6 60 stale'}
      - {series: 'coordd_credentials_expiry_timestamp_seconds{job="coordd", instance="b"}', values: '3e6 2505960x6 stale'}
    alert_rule_test:
      - {alertname: CoorddCredentialsExpire, eval_time: 5m}
      - alertname: CoorddCredentialsExpire
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd}
            exp_annotations: {summary: "coordd: a program uses credentials that expire in 29d 0h 0m 0s.", runbook_url: "docs/alerts.md#coorddcredentialsexpire"}
      - alertname: CoorddCredentialsExpire
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd}
            exp_annotations: {summary: "coordd: a program uses credentials that have expired.", runbook_url: "docs/alerts.md#coorddcredentialsexpire"}
      - {alertname: CoorddCredentialsExpire, eval_time: 8m}

  - name: CoorddFilesLow
    interval: 1m
    input_series:
      - {series: 'os_fd_used{job="coordd", instance="a"}', values: '896x20'}
      - {series: 'os_fd_limit{job="coordd", instance="a"}', values: '1024x20'}
    alert_rule_test:
      - {alertname: CoorddFilesLow, eval_time: 9m}
      - alertname: CoorddFilesLow
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, instance: a}
            exp_annotations: {summary: "a uses 87.5% of its file descriptors.", runbook_url: "docs/alerts.md#coorddfileslow"}

  - name: CoorddClientsLimited
    interval: 1m
    input_series:
      - {series: 'coordd_client_calls_refused_total{job="coordd", instance="a", flag="--max-client-calls"}', values: '0+1x20'}
    alert_rule_test:
      - {alertname: CoorddClientsLimited, eval_time: 3m}
      - alertname: CoorddClientsLimited
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: info, job: coordd, instance: a, flag: "--max-client-calls"}
            exp_annotations: {summary: "a limits a client that sends or reads too much.", runbook_url: "docs/alerts.md#coorddclientslimited"}

  - name: CoorddMemberSick
    interval: 1m
    input_series:
      - {series: 'coordd_symptom{job="coordd", instance="a", member="m3", kind="slow_disk"}', values: '1 0 1 0 1 0 1 0x10'}
      - {series: 'coordd_symptom{job="coordd", instance="b", member="m3", kind="slow_disk"}', values: '1 0 1 0 1 0 1 0x10'}
      - {series: 'coordd_symptom{job="coordd", instance="a", member="m2", kind="starved"}', values: '0 1 1 0x14'} # too short
    alert_rule_test:
      - {alertname: CoorddMemberSick, eval_time: 4m}
      - alertname: CoorddMemberSick
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, member: m3, kind: slow_disk}
            exp_annotations: {summary: "coordd: member m3 has a gray failure (slow_disk). Run coordd doctor before you restart another one.", runbook_url: "docs/alerts.md#coorddmembersick"}
      - {alertname: CoorddLinkSick, eval_time: 6m}
      - {alertname: CoorddMemberSick, eval_time: 10m}

  - name: CoorddLinkSick
    interval: 1m
    input_series:
      - {series: 'coordd_symptom{job="coordd", instance="a", member="m1", other="m3", kind="link_down"}', values: '1x6 stale'}
      - {series: 'coordd_symptom{job="coordd", instance="b", member="m1", other="m3", kind="link_down"}', values: '1x6 stale'}
    alert_rule_test:
      - {alertname: CoorddLinkSick, eval_time: 4m}
      - alertname: CoorddLinkSick
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, member: m1, other: m3, kind: link_down}
            exp_annotations: {summary: "coordd: the link from m1 to m3 has a gray failure (link_down). Run coordd doctor.", runbook_url: "docs/alerts.md#coorddlinksick"}
      - {alertname: CoorddMemberSick, eval_time: 6m}
      - {alertname: CoorddLinkSick, eval_time: 10m}

  - name: CoorddLeaderMoved
    interval: 1m
    input_series:
      - {series: 'coordd_leader_moves_total{job="coordd", instance="a", kind="starved"}', values: '0x4 1x30'}
      - {series: 'coordd_leader_moves_total{job="coordd", instance="b", kind="starved"}', values: '0x4 1x15 0x15'} # restarted
      - {series: 'coordd_leader_moves_total{job="coordd", instance="a", kind="silent"}', values: '0x35'}
    alert_rule_test:
      - {alertname: CoorddLeaderMoved, eval_time: 4m}
      - alertname: CoorddLeaderMoved
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: info, job: coordd, kind: starved}
            exp_annotations: {summary: "coordd: the cluster has replaced a slow or silent leader (starved). coordd status names it.", runbook_url: "docs/alerts.md#coorddleadermoved"}
      - {alertname: CoorddLeaderMoved, eval_time: 25m}

  - name: findings
    interval: 1m
    input_series:
      # Two members report one finding. It is also urgent for another member.
      - {series: 'coordd_findings{job="coordd", instance="a", check="member-copied", severity="broken"}', values: '1x20'}
      - {series: 'coordd_findings{job="coordd", instance="b", check="member-copied", severity="broken"}', values: '1x20'}
      - {series: 'coordd_findings{job="coordd", instance="b", check="member-copied", severity="urgent"}', values: '1x20'}
      - {series: 'coordd_findings{job="coordd", instance="a", check="split", severity="broken"}', values: '0x20'}
      - {series: 'coordd_findings{job="coordd", instance="a", check="no-backup", severity="advice"}', values: '1x20'}
      # CoorddMemberDown covers this one, which outlasts it by two minutes.
      - {series: 'up{job="coordd", instance="a"}', values: '1x20'}
      - {series: 'up{job="coordd", instance="b"}', values: '1x20'}
      - {series: 'up{job="coordd", instance="c"}', values: '0x8 1x11'}
      - {series: 'coordd_findings{job="coordd", instance="a", check="member-down", severity="broken"}', values: '1x10 0x9'}
      - {series: 'coordd_findings_covered_by{job="coordd", instance="a", check="member-down", alertname="CoorddMemberDown"}', values: '1x10 stale'}
      # The alert that could cover this one is silent, except in another cluster.
      - {series: 'coordd_findings{job="coordd", instance="a", check="replica-lags", severity="urgent"}', values: '1x20'}
      - {series: 'coordd_findings_covered_by{job="coordd", instance="a", check="replica-lags", alertname="CoorddReplicaLags"}', values: '1x20'}
      - {series: 'coordd_replica_lags{job="other", instance="r"}', values: '1x20'}
    alert_rule_test:
      - {alertname: CoorddBroken, eval_time: 4m}
      - {alertname: CoorddUrgent, eval_time: 9m}
      - alertname: CoorddBroken
        eval_time: 8m
        exp_alerts: &copied
          - exp_labels: {severity: critical, job: coordd, check: member-copied}
            exp_annotations: {summary: "coordd: the check member-copied has a finding of severity broken. Run coordd doctor.", runbook_url: "docs/checks.md#member-copied"}
      - {alertname: CoorddBroken, eval_time: 10m, exp_alerts: *copied}
      - alertname: CoorddUrgent
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, check: replica-lags}
            exp_annotations: {summary: "coordd: the check replica-lags has a finding of severity urgent. Run coordd doctor.", runbook_url: "docs/checks.md#replica-lags"}

  - name: a covering alert that never fires
    interval: 1m
    input_series:
      - {series: 'coordd_findings{job="coordd", instance="a", check="connections-near-limit", severity="urgent"}', values: '1x30'}
      - {series: 'coordd_findings_covered_by{job="coordd", instance="a", check="connections-near-limit", alertname="CoorddFilesLow"}', values: '1x30'}
      - {series: 'os_fd_used{job="coordd", instance="a"}', values: '900x5 1 900x5 1 900x5 1 900x5 1 900x2'}
      - {series: 'os_fd_limit{job="coordd", instance="a"}', values: '1024x30'}
    alert_rule_test:
      - {alertname: CoorddUrgent, eval_time: 20m}
      - alertname: CoorddUrgent
        eval_time: 26m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, check: connections-near-limit}
            exp_annotations: {summary: "coordd: the check connections-near-limit has a finding of severity urgent. Run coordd doctor.", runbook_url: "docs/checks.md#connections-near-limit"}

  - name: CoorddChecksStale
    interval: 1m
    input_series:
      - {series: 'coordd_findings_age_seconds{job="coordd", instance="a"}', values: '0+60x40'}
      - {series: 'coordd_findings_age_seconds{job="coordd", instance="b"}', values: '30x19 90+60x20'}
    alert_rule_test:
      - {alertname: CoorddChecksStale, eval_time: 30m}
      - alertname: CoorddChecksStale
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd}
            exp_annotations: {summary: "coordd: no member has recent findings, so faults can go unnoticed. Run coordd doctor.", runbook_url: "docs/alerts.md#coorddchecksstale"}

  - name: jobs and groups
    interval: 1m
    input_series:
      - {series: 'coordd_findings{job="coordd", instance="a", check="job-fails", severity="advice"}', values: '1x30'}
      - {series: 'coordd_findings{job="coordd", instance="b", check="job-fails", severity="advice"}', values: '1x30'}
      - {series: 'coordd_findings{job="coordd", instance="a", check="shards-unowned", severity="advice"}', values: '0x3 1x3 0x22'}
      - {series: 'coordd_findings{job="coordd", instance="a", check="services-unchecked", severity="advice"}', values: '1x30'}
      - {series: 'coordd_findings{job="coordd", instance="b", check="services-unchecked", severity="advice"}', values: '0x9 1x20'}
    alert_rule_test:
      - {alertname: CoorddServiceFails, eval_time: 4m}
      - alertname: CoorddServiceFails
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd, check: job-fails}
            exp_annotations: {summary: "coordd: a job or group has the problem job-fails. Run coordd doctor.", runbook_url: "docs/alerts.md#coorddservicefails"}
      - {alertname: CoorddServicesUnchecked, eval_time: 20m}
      - alertname: CoorddServicesUnchecked
        eval_time: 26m
        exp_alerts:
          - exp_labels: {severity: warning, job: coordd}
            exp_annotations: {summary: "coordd: no member can examine all jobs and groups. Run coordd doctor.", runbook_url: "docs/alerts.md#coorddservicesunchecked"}
