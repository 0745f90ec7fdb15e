package monitoring

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
)

// still lists the metrics that TestEveryMetricMoves cannot move, with the reasons.
var still = map[string]string{
	"etcd_debugging_snap_save_marshalling_duration_seconds": "coordd has no such files",
	"etcd_debugging_snap_save_total_duration_seconds":       "coordd has no such files",
	"etcd_snap_fsync_duration_seconds":                      "coordd has no such files",
	"etcd_debugging_store_expires_total":                    "there is no store of the API v2, as in etcd",
	"etcd_debugging_store_watch_requests_total":             "there is no store of the API v2, as in etcd",
	"etcd_debugging_store_watchers":                         "there is no store of the API v2, as in etcd",
	"etcd_grpc_proxy_cache_hits_total":                      "only a proxy counts",
	"etcd_grpc_proxy_cache_keys_total":                      "only a proxy counts",
	"etcd_grpc_proxy_cache_misses_total":                    "only a proxy counts",
	"etcd_grpc_proxy_events_coalescing_total":               "only a proxy counts",
	"etcd_grpc_proxy_watchers_coalescing_total":             "only a proxy counts",
	"etcd_disk_defrag_inflight":                             "1 for a moment; see TestDefragmentsByItself in package space",
	"etcd_network_snapshot_receive_inflights_total":         "1 for a moment; see transfer_test.go in package server",
	"etcd_network_snapshot_send_inflights_total":            "1 for a moment; see transfer_test.go in package server",
	"etcd_server_snapshot_apply_in_progress_total":          "1 for a moment; see transfer_test.go in package server",
	"etcd_network_snapshot_receive_failures":                "needs a broken transfer; see transfer_test.go in package server",
	"etcd_network_snapshot_send_failures":                   "needs a broken transfer; see transfer_test.go in package server",
	"coordd_archive_behind_seconds":                         "see package tests/archive",
	"coordd_archive_failures_total":                         "see package tests/archive",
	"coordd_archive_fork":                                   "see package tests/archive",
	"coordd_archive_last_gap_timestamp_seconds":             "see package tests/archive",
	"coordd_archive_newest_write_timestamp_seconds":         "see package tests/archive",
	"coordd_archive_encrypted":                              "see package tests/archive",
	"coordd_archive_problem":                                "see package tests/archive",
	"coordd_archive_restorable_since_timestamp_seconds":     "see package tests/archive",
	"coordd_backup_wrong_settings":                          "see package tests/archive",
	"coordd_archive_writing":                                "see package tests/archive",
	"coordd_backup_failures_total":                          "see package server/backup",
	"coordd_client_calls_refused_total":                     "see TestClientCalls in package server/rpc",
	"coordd_disk_hangs":                                     "see TestHangingDisk in package server",
	"coordd_refuses_when_slow":                              "see TestAnswersOfSlowMember in package server",
	"coordd_stands_aside":                                   "see TestAnswersWhileQuarantined in package server",
	"coordd_leader_moves_total":                             "see TestSymptomMetrics in package server",
	"coordd_symptom":                                        "see TestSymptomMetrics in package server",
	"coordd_symptom_delay_seconds":                          "see TestSymptomMetrics in package server",
	"coordd_is_replica":                                     "see package tests/sites",
	"coordd_replica_lags":                                   "see package tests/sites",
	"coordd_follower_behind_bytes":                          "see TestMemberCatchesUpFromHeldSegments in package server",
	"coordd_wal_held_bytes":                                 "see TestMemberCatchesUpFromHeldSegments in package server",
	"coordd_peer_queue_bytes":                               "needs a slow network; see TestQueue in package peer",
	"coordd_proposals_queued":                               "needs many writes without a leader; see TestQueueMetrics in package server",
	"coordd_proposals_queued_bytes":                         "needs many writes without a leader; see TestQueueMetrics in package server",
	"coordd_quick_elections_total":                          "see TestQuickElection in package tests/integration",
	"coordd_responses_bytes":                                "needs many large reads; see package pkg/budget",
	"coordd_responses_waiting":                              "needs many large reads; see package pkg/budget",
	"coordd_responses_waits_total":                          "needs many large reads; see package pkg/budget",
	"coordd_slow_readers_disconnected_total":                "needs many large reads; see package pkg/budget",
}

// TestEveryMetricMoves checks that each metric exists with its type and labels. A metric that is always
// 0 would be worth nothing. So the test uses all functions of a cluster of three members, and breaks
// it. Each metric must have had another value, or a reason in still.
func TestEveryMetricMoves(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	cl := cluster.New(t, 3, "--metrics", "extensive", "--warning-apply-duration", "1ns", "--watch-progress-notify-interval", "100ms",
		"--snapshot-count", "10", "--snapshot-catchup-entries", "5", "--backup-dir", t.TempDir(), "--backup-interval", "1s")
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	o := observed{}
	useKeys(t, cl, o)
	useMaintenance(t, cl, o)
	addLearner(t, cl, o)
	breakCluster(t, cl, o)
	for line := range strings.Lines(etcdMetrics + runtimeMetrics + ownMetrics) {
		want := strings.Fields(line)
		if len(want) == 0 {
			continue
		}
		name, got := want[0], o[want[0]]
		if got == nil {
			if still[name] == "" || len(want) < 3 { // those with labels exist only after they have counted
				t.Errorf("no %s", name)
			}
			continue
		}
		var names []string
		if len(want) == 3 {
			names = strings.Split(want[2], ",")
			slices.Sort(names)
		}
		if got.typ != want[1] || !slices.Equal(got.labels, names) {
			t.Errorf("%s is a %s with the labels %q, want a %s with %q", name, got.typ, got.labels, want[1], names)
		}
		if !got.moved && still[name] == "" {
			t.Errorf("%s is always 0", name)
		}
	}
}

// useKeys reads, writes, watches, leases and locks.
func useKeys(t *testing.T, cl *cluster.Cluster, o observed) {
	c := cl.Etcd(t)
	ctx := limited(t)
	must.Get(c.Grant(ctx, 1))(t) // expires
	lease := must.Get(c.Grant(ctx, 600))(t)
	must.Get(c.KeepAliveOnce(ctx, lease.ID))(t)
	must.Get(c.Revoke(ctx, lease.ID))(t)
	watch := c.Watch(ctx, "k", clientv3.WithProgressNotify())
	must.Get(c.Put(ctx, "other", "v"))(t)
	for seen := 0; seen < 2; { // an event and a notice
		must.Get(c.Put(ctx, "k", "v"))(t)
		r := <-watch
		if r.Err() != nil {
			t.Fatal(r.Err())
		}
		if r.IsProgressNotify() || seen == 0 {
			seen++
		}
		time.Sleep(200 * time.Millisecond) // notices are only for idle watchers
	}
	must.Get(c.Txn(ctx).Then(clientv3.OpPut("a", "1"), clientv3.OpPut("b", "1"), clientv3.OpGet("a")).Commit())(t)
	must.Get(c.Delete(ctx, "a"))(t)
	for _, path := range []string{"/health", "/livez", "/readyz"} {
		must.Get(http.Get(cl.Members[0].ClientURL + path))(t).Body.Close()
	}
	cl.AwaitLevel(t)
	must.Get(cl.Native(t).Put(ctx, "with an id", ""))(t)
	must.Get(c.Put(metadata.AppendToOutgoingContext(ctx, "idempotency-key", "a"), "with a key", ""))(t)
	var locks sync.WaitGroup
	t.Cleanup(locks.Wait) // runs when ctx has ended
	for range 2 {         // the second call waits for the lock of the first
		req := must.Get(http.NewRequestWithContext(ctx, http.MethodPost, cl.Members[0].ClientURL+"/v3/lock/lock", strings.NewReader(`{"name": "bG9jaw=="}`)))(t)
		locks.Go(func() {
			if resp, err := http.DefaultClient.Do(req); err == nil {
				_ = resp.Body.Close()
			}
		})
	}
	o.until(t, cl.Members, "coordd_lock_waiting_calls", "etcd_debugging_server_lease_expired_total")
	slow := must.Get(pb.NewWatchClient(c.ActiveConnection()).Watch(ctx))(t) // never reads
	if err := slow.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("large")}}}); err != nil {
		t.Fatal(err)
	}
	large := strings.Repeat("x", 1<<20)
	cluster.Eventually(t, cluster.StartLimit, func() error {
		must.Get(c.Put(ctx, "large", large))(t)
		o.look(t, cl.Members)
		if !o["etcd_debugging_mvcc_slow_watcher_total"].moved || !o["etcd_debugging_mvcc_pending_events_total"].moved {
			return fmt.Errorf("a client that does not read its watch is not slow")
		}
		return nil
	})
}

// useMaintenance uses what operators use.
func useMaintenance(t *testing.T, cl *cluster.Cluster, o observed) {
	leader := cl.Leader(t)
	at := slices.Index(cl.Members, leader)
	c := cl.Etcd(t, at)
	ctx := limited(t)
	rev := must.Get(c.Put(ctx, "k", "v"))(t).Header.Revision
	must.Get(c.Compact(ctx, rev, clientv3.WithCompactPhysical()))(t)
	must.Get(c.Defragment(ctx, leader.ClientURL))(t)
	must.Get(c.HashKV(ctx, leader.ClientURL, 0))(t)
	must.Get(pb.NewMaintenanceClient(c.ActiveConnection()).Hash(ctx, &pb.HashRequest{}))(t)
	snapshot := must.Get(c.Snapshot(ctx))(t)
	must.Get(io.Copy(io.Discard, snapshot))(t)
	_ = snapshot.Close() // was read to the end
	must.Get(c.RoleAdd(ctx, "role"))(t)
	alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 77, Alarm: pb.AlarmType_NOSPACE}
	must.Get(pb.NewMaintenanceClient(c.ActiveConnection()).Alarm(ctx, alarm))(t)
	o.until(t, cl.Members, "etcd_debugging_server_alarms", "coordd_backup_last_success_timestamp_seconds")
	alarm.Action = pb.AlarmRequest_DEACTIVATE
	must.Get(pb.NewMaintenanceClient(c.ActiveConnection()).Alarm(ctx, alarm))(t)
}

// addLearner adds a member that receives a snapshot, and promotes it.
func addLearner(t *testing.T, cl *cluster.Cluster, o observed) {
	c := cl.Etcd(t)
	ctx := limited(t)
	m := cluster.NewMember(t, "m4")
	added := must.Get(c.MemberAddAsLearner(ctx, []string{m.PeerURL}))(t)
	if _, err := c.MemberPromote(ctx, added.Member.ID); err == nil {
		t.Fatal("promoted a learner that was never started")
	}
	var initial []string
	for _, other := range append(slices.Clone(cl.Members), m) {
		initial = append(initial, other.Name+"="+other.PeerURL)
	}
	m.Launch = func(cmd *exec.Cmd) (started func(), err error) {
		cmd.Args = append(cmd.Args, "--initial-cluster", strings.Join(initial, ","), "--initial-cluster-state", "existing")
		return func() {}, nil
	}
	m.Restart(t)
	all := append(slices.Clone(cl.Members), m)
	o.until(t, all, "etcd_server_is_learner")
	cluster.Eventually(t, cluster.StartLimit, func() error {
		_, err := c.MemberPromote(ctx, added.Member.ID)
		return err
	})
	o.until(t, all, "etcd_server_learner_promote_successes", "etcd_network_snapshot_send_success", "etcd_network_snapshot_receive_success")
	cluster.Eventually(t, cluster.StartLimit, func() error { // the others must have been connected for a while
		_, err := c.MemberRemove(ctx, added.Member.ID)
		return err
	})
	m.Kill()
}

// breakCluster slows the leader down and then takes the majority away.
func breakCluster(t *testing.T, cl *cluster.Cluster, o observed) {
	cluster.Eventually(t, cluster.StartLimit, func() error {
		leader := cl.Leader(t)
		leader.Pause()
		time.Sleep(500 * time.Millisecond)
		leader.Resume()
		o.look(t, cl.Members)
		if !o["etcd_server_heartbeat_send_failures_total"].moved {
			return fmt.Errorf("no late heartbeat")
		}
		return nil
	})
	leader := cl.Leader(t)
	alone := []*cluster.Member{leader}
	c := cl.Etcd(t, slices.Index(cl.Members, leader))
	for _, m := range cl.Members {
		if m != leader {
			m.Kill()
		}
	}
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	clients.Go(func() {
		for ctx.Err() == nil {
			_, _ = c.Put(ctx, "k", "v") // nobody can write
		}
	})
	health := must.Get(http.NewRequestWithContext(ctx, http.MethodGet, leader.ClientURL+"/health", nil))(t)
	clients.Go(func() {
		for ctx.Err() == nil {
			if resp, err := http.DefaultClient.Do(health); err == nil {
				_ = resp.Body.Close()
			}
		}
	})
	clients.Go(func() {
		for ctx.Err() == nil {
			watch := c.Watch(clientv3.WithRequireLeader(ctx), "k")
			for r := range watch {
				_ = r // the stream ends because there is no leader
			}
		}
	})
	o.until(t, alone, "coordd_cut_off", "etcd_server_proposals_pending", "etcd_server_proposals_failed_total", "etcd_server_read_indexes_failed_total",
		"etcd_server_slow_read_indexes_total", "etcd_server_health_failures", "etcd_network_disconnected_peers_total",
		"etcd_network_peer_sent_failures_total", "etcd_network_peer_received_failures_total", "etcd_network_server_stream_failures_total")
}
