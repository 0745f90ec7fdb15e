package monitoring

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v2"

	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/internal/test/must"
)

// The effects that several causes have. Each line names instances, a series and its value, which is constant or grows
// by a step each minute. "finding" stands for the metrics of a check with a severity.
const (
	// serving is a leader a, and a follower b.
	serving = `
a,b up 1
a,b etcd_server_has_leader 1
a,b grpc_server_handled_total{grpc_code="OK"} 0+100`
	// isolated is a member c that takes no part in its cluster, and whose clients keep calling.
	isolated = `
c up 1
c etcd_server_has_leader 0
c etcd_network_active_peers{Remote="1"} 0
c grpc_server_handled_total{grpc_code="Unavailable"} 0+100
c etcd_server_proposals_failed_total 0+5
c coordd_backup_failures_total 0+1
c coordd_backup_interval_seconds 60
c coordd_backup_last_success_timestamp_seconds 0`
	// missedVoter is what follows if that member is a voter.
	missedVoter = `
c coordd_archive_problem 1
a,b etcd_network_active_peers{Remote="3"} 0`
	oldReplica = serving + isolated + `
c coordd_stands_aside 1
c etcd_server_is_learner 1
c coordd_replica_lags 1
c finding stands-aside/broken`
	lostArchive = `
a,b coordd_archive_problem 1
a,b coordd_archive_failures_total 0+5`
)

// causes has the metrics of faults, and all alerts that may fire within their first 100 minutes.
var causes = []struct{ name, alerts, metrics string }{
	{"old read replica", "StandsAside", oldReplica},
	{"voter with an old disk", "StandsAside", serving + isolated + missedVoter + `
c coordd_stands_aside 1
c finding stands-aside/broken
a finding member-down/broken`},
	{"all members stand aside", "NoLeader", isolated + `
c coordd_stands_aside 1
c coordd_archive_problem 1
c finding stands-aside/broken`},
	{"lost quorum", "QuorumLost", isolated + `
a,b up 0
c coordd_archive_problem 1
c finding quorum-lost/broken
c finding backup-fails/urgent`},
	{"voter behind a firewall", "MemberWithoutLeader", serving + isolated + missedVoter + `
a coordd_symptom{member="a",other="c",kind="link_down"} 1
a finding member-down/broken
c finding quorum-lost/broken
c finding backup-fails/urgent`},
	{"hanging disk", "DiskHangs", serving + isolated + `
c coordd_disk_hangs 1
c etcd_server_proposals_committed_total 9000
c etcd_server_proposals_applied_total 0
a coordd_symptom{member="c",kind="slow_disk"} 1
a finding disk-hangs/broken
a finding backup-fails/urgent`},
	{"link down", "LinkSick", serving + `
a,b etcd_network_active_peers{Remote="1"} 0
a,b coordd_symptom{member="a",other="b",kind="link_down"} 1
a finding member-unreachable/urgent`},
	{"slow disk", "MemberSick", serving + `
a,b coordd_symptom{member="b",kind="slow_disk"} 1
b etcd_disk_wal_fsync_duration_seconds_bucket{le="0.512"} 0
b etcd_disk_wal_fsync_duration_seconds_bucket{le="1.024"} 0+50
b etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} 0+50
b etcd_server_proposals_committed_total 9000
b etcd_server_proposals_applied_total 0
a finding disk-slow/urgent`},
	{"slow link", "LinkSick", serving + `
a,b coordd_symptom{member="a",other="b",kind="slow_link"} 1
a etcd_network_peer_round_trip_time_seconds_bucket{To="2",le="0.2"} 0
a etcd_network_peer_round_trip_time_seconds_bucket{To="2",le="0.4"} 0+50
a etcd_network_peer_round_trip_time_seconds_bucket{To="2",le="+Inf"} 0+50
a finding link-slow/urgent`},
	{"slow read replica", "ReplicaLags", serving + `
b coordd_replica_lags 1
b etcd_server_proposals_committed_total 9000
b etcd_server_proposals_applied_total 0
a finding member-behind/urgent`},
	{"damaged data", "DataDiffer", serving + `
b etcd_debugging_server_alarms{server_id="2",alarm_type="CORRUPT"} 1
b grpc_server_handled_total{grpc_code="DataLoss"} 0+100
a finding data-damaged/broken`},
	{"quota reached", "SpaceFull", serving + `
a,b etcd_debugging_server_alarms{server_id="1",alarm_type="NOSPACE"} 1
a,b etcd_mvcc_db_total_size_in_use_in_bytes 100
a,b etcd_server_quota_backend_bytes 100
a finding alarm-nospace/broken`},
	{"lost archive", "ArchiveBehind", serving + lostArchive + `
a coordd_archive_behind_seconds 0+60
a finding archive-fails/urgent`},
	{"lost archive of an idle cluster", "ArchiveNotRestorable", serving + lostArchive + `
a finding archive-fails/urgent`},
	{"restored cluster in the archive", "Split", serving + `
a,b etcd_debugging_server_alarms{server_id="1",alarm_type="SPLIT"} 1
a,b coordd_archive_problem 1
a finding split/broken
a finding archive-shared/urgent`},
	{"full backup disk", "BackupMissing", serving + `
a coordd_backup_failures_total 0+1
a coordd_backup_interval_seconds 60
a coordd_backup_last_success_timestamp_seconds 0
a finding backup-fails/urgent`},

	// One cause does not hide another one.
	{"old read replica and a lost link", "PeerUnreachable StandsAside", oldReplica + `
a etcd_network_active_peers{Remote="2"} 0`},
	{"old read replica and failing calls", "CallsFail StandsAside", oldReplica + `
a grpc_server_handled_total{grpc_code="Internal"} 0+100`},
	{"wrong setting and a lost archive", "BackupSettingWrong Urgent", serving + lostArchive + `
a coordd_backup_wrong_settings 1
a finding archive-fails/urgent`},
}

// inputSeries returns the metrics of a cause in the form of promtool.
func inputSeries(t *testing.T, metrics string) (all []map[string]string) {
	for line := range strings.Lines(strings.TrimSpace(metrics)) {
		f := strings.Fields(line)
		series, value := []string{f[1]}, f[2]
		if name, severity, _ := strings.Cut(value, "/"); f[1] == "finding" {
			i := slices.IndexFunc(doctor.Checks, func(c doctor.Check) bool { return c.Name == name })
			if i < 0 {
				t.Fatalf("there is no check %s", name)
			}
			series, value = []string{fmt.Sprintf("coordd_findings{check=%q,severity=%q}", name, severity)}, "1"
			for alert := range strings.FieldsSeq(doctor.Checks[i].Alerts) {
				series = append(series, fmt.Sprintf("coordd_findings_covered_by{check=%q,alertname=%q}", name, "Coordd"+alert))
			}
		}
		for instance := range strings.SplitSeq(f[0], ",") {
			for _, s := range series {
				name, labels, _ := strings.Cut(strings.TrimSuffix(s, "}"), "{")
				all = append(all, map[string]string{"series": fmt.Sprintf(`%s{job="coordd",instance=%q,%s}`, name, instance, labels), "values": value + "x100"})
			}
		}
	}
	return all
}

// TestOneAlertForEachCause lets promtool evaluate the rules for faults with all their effects.
func TestOneAlertForEachCause(t *testing.T) {
	t.Parallel()
	needs(t, "promtool")
	type object = map[string]any
	var tests []object
	for _, c := range causes {
		var want []object
		for alert := range strings.FieldsSeq(c.alerts) {
			want = append(want, object{"labels": fmt.Sprintf(`{alertname="Coordd%s"}`, alert), "value": 1})
		}
		tests = append(tests, object{"name": c.name, "interval": "1m", "input_series": inputSeries(t, c.metrics), "promql_expr_test": []object{{
			"expr":      `group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h])) # ` + c.name,
			"eval_time": "100m", "exp_samples": want,
		}}})
	}
	rules, file := must.Get(filepath.Abs(filepath.Join(files, "rules.yml")))(t), filepath.Join(t.TempDir(), "causes.yml")
	must.OK(t, os.WriteFile(file, must.Get(yaml.Marshal(object{"rule_files": []string{rules}, "tests": tests}))(t), 0o600))
	if out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
