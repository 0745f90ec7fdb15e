package server

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// gathered returns the sum of all series with a name. Histograms count with their number of
// observations.
func gathered(t *testing.T, g prometheus.Gatherer, name string) (sum float64) {
	t.Helper()
	families, err := g.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() != name {
			continue
		}
		for _, m := range f.GetMetric() {
			sum += m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
		}
		return sum
	}
	t.Fatalf("no %s", name)
	return 0
}

// measured returns a cluster of one member and its metrics.
func measured(t *testing.T) (*Node, prometheus.Gatherer) {
	t.Helper()
	reg := prometheus.NewRegistry()
	c := newCluster(t, 1)
	c.cfgs[0].Registerer = reg
	return c.run().nodes[0], reg
}

// A heartbeat is late if more than two ticks have passed since the last one to the same member in
// the same term.
func TestLateHeartbeats(t *testing.T) {
	reg := prometheus.NewRegistry()
	h := heartbeats{late: prometheus.NewCounter(prometheus.CounterOpts{Name: "late"})}
	reg.MustRegister(h.late)
	const tick = 100 * time.Millisecond
	start := time.Now()
	for _, x := range []struct {
		at       time.Duration
		to, term uint64
		typ      raftpb.MessageType
		late     float64
	}{
		{0, 2, 1, raftpb.MsgHeartbeat, 0},
		{200 * time.Millisecond, 2, 1, raftpb.MsgHeartbeat, 0},
		{401 * time.Millisecond, 3, 1, raftpb.MsgHeartbeat, 0}, // the first to that one
		{401 * time.Millisecond, 2, 1, raftpb.MsgHeartbeat, 1},
		{600 * time.Millisecond, 2, 1, raftpb.MsgApp, 1},
		{602 * time.Millisecond, 2, 1, raftpb.MsgHeartbeat, 2},
		{900 * time.Millisecond, 2, 2, raftpb.MsgHeartbeat, 2}, // elected anew
		{1000 * time.Millisecond, 3, 2, raftpb.MsgHeartbeat, 2},
	} {
		h.observe([]*raftpb.Message{{Type: &x.typ, To: &x.to, Term: &x.term}}, start.Add(x.at), tick)
		if got := gathered(t, reg, "late"); got != x.late {
			t.Errorf("at %v: %v late, want %v", x.at, got, x.late)
		}
	}
}

func TestPairBytes(t *testing.T) {
	for _, kv := range []*kvpb.KeyValue{
		{}, {Key: []byte("key")}, {Key: []byte("k"), Value: make([]byte, 300), CreateRevision: 1 << 40, ModRevision: 9, Version: 1, Lease: -5},
	} {
		row, err := kv.MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		if got, want := pairBytes(row), len(kv.Key)+len(kv.Value); got != want {
			t.Errorf("%d bytes, want %d", got, want)
		}
	}
	if got := pairBytes([]byte{0x0a, 0xff}); got != 0 {
		t.Errorf("a row that is cut off has %d bytes", got)
	}
}

// A compaction is counted once, with its rows, when it is done.
func TestCompactionMetrics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, reg := measured(t)
		for range 10 {
			put(t, n, "k", "v")
		}
		const prefix = "etcd_debugging_mvcc_"
		if got := gathered(t, reg, prefix+"db_compaction_last"); got != 0 {
			t.Errorf("before the first compaction: %v", got)
		}
		r := &rpcpb.CompactionRequest{Revision: n.Revision(), Physical: true}
		if _, err := n.Compact(within(t, testWait), r); err != nil {
			t.Fatal(err)
		}
		for name, want := range map[string]float64{
			"db_compaction_keys_total": 9, "db_compaction_total_duration_milliseconds": 1, "db_compaction_pause_duration_milliseconds": 1, "keys_total": 1,
		} {
			if got := gathered(t, reg, prefix+name); got != want {
				t.Errorf("%s: %v, want %v", name, got, want)
			}
		}
		for _, name := range []string{"db_compaction_last", "index_compaction_pause_duration_milliseconds"} {
			if gathered(t, reg, prefix+name) == 0 {
				t.Errorf("no %s", name)
			}
		}
	})
}

// TestCountedWork checks the metrics of transactions with several operations, active alarms, hashes
// and snapshots.
func TestCountedWork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, reg := measured(t)
		op := func(key string) *rpcpb.RequestOp {
			return &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestPut{RequestPut: &rpcpb.PutRequest{Key: []byte(key)}}}
		}
		nested := &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestTxn{RequestTxn: &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{op("a"), op("b")}}}}
		for _, ops := range [][]*rpcpb.RequestOp{{op("a")}, {op("a"), op("b")}, {nested}} {
			if _, err := n.Txn(t.Context(), &rpcpb.TxnRequest{Success: ops}); err != nil {
				t.Fatal(err)
			}
		}
		want := func(name string, want float64) {
			t.Helper()
			if got := gathered(t, reg, name); got != want {
				t.Errorf("%s: %v, want %v", name, got, want)
			}
		}
		want("etcd_mvcc_txn_total", 2)
		const alarms, reads, snapshots = "etcd_debugging_server_alarms", "etcd_mvcc_db_open_read_transactions", "etcd_disk_backend_snapshot_duration_seconds"
		want(alarms, 0)
		r := &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_ACTIVATE, MemberID: 77, Alarm: rpcpb.AlarmType_NOSPACE}
		if _, err := n.Alarm(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		want(alarms, 1)
		if _, err := n.HashKV(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		if _, _, err := n.Hash(t.Context()); err != nil {
			t.Fatal(err)
		}
		want("etcd_mvcc_hash_duration_seconds", 1)
		want("etcd_mvcc_hash_rev_duration_seconds", 1)
		snapshot, err := n.Snapshot(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if got := gathered(t, reg, reads); got < 2 { // the snapshot, and what all readers share
			t.Errorf("%v reads of the file are open", got)
		}
		want(snapshots, 0)
		if err := snapshot.Close(); err != nil {
			t.Fatal(err)
		}
		want(snapshots, 1)
	})
}

// TestQueueMetrics checks the metrics of proposals that Raft cannot accept, because there is no leader.
func TestQueueMetrics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		reg := prometheus.NewRegistry()
		c := newCluster(t, 3)
		c.cfgs[0].Registerer = reg
		n := c.start(0)
		if got := gathered(t, reg, "coordd_proposals_queued"); got != 0 {
			t.Errorf("%v proposals wait before the first one", got)
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() {
			_, err := n.Put(ctx, &rpcpb.PutRequest{Key: []byte("k"), Value: make([]byte, 1000)})
			ended <- err
		}()
		for gathered(t, reg, "coordd_proposals_queued") != 1 {
			select {
			case err := <-ended:
				t.Fatalf("the proposal has ended: %v", err)
			case <-time.After(time.Millisecond):
			}
		}
		if got := gathered(t, reg, "coordd_proposals_queued_bytes"); got < 1000 {
			t.Errorf("a proposal with 1000 bytes counts %v", got)
		}
		cancel()
		if err := <-ended; err == nil {
			t.Error("a write without a leader has succeeded")
		}
	})
}
