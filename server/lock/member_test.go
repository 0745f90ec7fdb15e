package lock

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	levels "github.com/coordd/coordd/member"
	"github.com/coordd/coordd/server"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// member is a real node with a lock service.
type member struct {
	*Service
	t       testing.TB
	node    *server.Node
	name    string
	bed     *testbed.Bed
	metrics prometheus.Gatherer
}

// cluster starts n members in this process. In synctest.Test, they are connected in memory and apply
// entries with random delays. Otherwise they use sockets on loopback.
func cluster(t testing.TB, n int) []*member {
	t.Helper()
	return clusterWith(t, n, func(*server.Config) {})
}

// clusterWith is like cluster, with a function that changes the configurations.
func clusterWith(t testing.TB, n int, tune func(*server.Config)) []*member {
	t.Helper()
	bed, lag, dir := testbed.New(t), testbed.Lag(t), t.TempDir()
	places := bed.Cluster(n)
	var members []*member
	for _, at := range places {
		metrics := prometheus.NewRegistry()
		cfg := server.Config{
			Name: at.Name, DataDir: filepath.Join(dir, at.Name),
			InitialCluster: testbed.InitialCluster(places), ClusterToken: "test", NewCluster: true,
			PeerURLs: []string{at.URL}, ClientURLs: []string{"http://127.0.0.1:1"},
			Tick: 20 * time.Millisecond, PreVote: true, InitialTickAdvance: true,
			PeerListeners: []net.Listener{at.Listener}, PeerDialer: at.Dial, BeforeApply: lag, Registerer: metrics,
			UnsafeNoFsync: testbed.Virtual(), // an fsync would take no virtual time
		}
		tune(&cfg)
		node, err := server.Open(t.Context(), cfg)
		must.OK(t, err)
		m := &member{New(Options{Store: node, Leases: node.Leases(), Hub: node.Hub()}), t, node, at.Name, bed, metrics}
		members = append(members, m)
		t.Cleanup(m.close)
	}
	for _, m := range members {
		testbed.Await(t, m.node.Ready())
		// These are the last entries of the start. They must not disturb tests that count entries.
		testbed.Until(t, "the level and the version", func() bool { return m.node.FormatLevel() == levels.MaxLevel && m.node.ClusterVersion() != "" })
	}
	return members
}

// leading waits until all members agree on the leader, and returns it and the others.
func leading(t testing.TB, ms []*member) (leader *member, rest []*member) {
	t.Helper()
	testbed.Until(t, "a leader", func() bool {
		leader, rest = nil, nil
		for _, m := range ms {
			if id := m.node.Leader(); id != ms[0].node.Leader() {
				return false
			} else if id == m.node.ID() {
				leader = m
			} else {
				rest = append(rest, m)
			}
		}
		return leader != nil
	})
	return leader, rest
}

func one(t testing.TB) *member { return cluster(t, 1)[0] }

func (m *member) close() {
	if err := m.node.Close(); err != nil {
		m.t.Error(err)
	}
	m.Close()
}

// bg returns a context for calls that must not fail.
func bg(t testing.TB) context.Context { return testbed.Context(t) }

// snapshots returns the number of snapshots that the member has received.
func (m *member) snapshots() (count float64) {
	m.t.Helper()
	families, err := m.metrics.Gather()
	must.OK(m.t, err)
	for _, f := range families {
		if f.GetName() == "etcd_network_snapshot_receive_success" {
			for _, series := range f.GetMetric() {
				count += series.GetCounter().GetValue()
			}
		}
	}
	return count
}

func (m *member) lease(ttl int64) int64 {
	m.t.Helper()
	r, err := m.node.Leases().LeaseGrant(bg(m.t), &rpcpb.LeaseGrantRequest{TTL: ttl})
	if err != nil {
		m.t.Fatal(err)
	}
	return r.GetID()
}

func (m *member) revoke(id int64) {
	m.t.Helper()
	if _, err := m.node.Leases().LeaseRevoke(bg(m.t), &rpcpb.LeaseRevokeRequest{ID: id}); err != nil {
		m.t.Fatal(err)
	}
}

func (m *member) mustLock(r *lockpb.LockRequest) *lockpb.LockResponse {
	m.t.Helper()
	resp, err := m.Lock(bg(m.t), Connection{Alive: context.Background()}, r)
	if err != nil {
		m.t.Fatalf("lock %s: %v", r.GetName(), err)
	}
	return resp
}

func (m *member) mustUnlock(r *lockpb.LockResponse) {
	m.t.Helper()
	if _, err := m.Unlock(bg(m.t), &lockpb.UnlockRequest{Key: r.GetKey(), FencingToken: r.GetFencingToken(), Lease: r.GetLease()}); err != nil {
		m.t.Fatal(err)
	}
}

// outcome is the result of a call in the background.
type outcome struct {
	resp *lockpb.LockResponse
	err  error
}

// later calls Lock in the background.
func (m *member) later(ctx context.Context, r *lockpb.LockRequest) <-chan outcome {
	c := make(chan outcome, 1)
	go func() {
		resp, err := m.Lock(ctx, Connection{Alive: context.Background()}, r)
		c <- outcome{resp, err}
	}()
	return c
}

// silent checks that nothing was received after all earlier writes have been processed.
func silent[T any](t testing.TB, m *member, c <-chan T) {
	t.Helper()
	m.settle()
	synctest.Wait()
	select {
	case v := <-c:
		t.Fatalf("unexpected: %+v", v)
	default:
	}
}

// settle waits until a member's copies of queues contain all earlier writes.
func (m *member) settle() {
	m.t.Helper()
	if err := m.node.LinearizableWait(bg(m.t)); err != nil {
		m.t.Fatal(err)
	}
	rev := m.node.Revision()
	testbed.Until(m.t, "the copies to catch up", func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		for name, l := range m.copies {
			kvs, at, err := m.readQueue(context.Background(), []byte(name), true)
			if err != nil || at < rev || len(kvs) != len(l.queue.keys) {
				return false
			}
		}
		return true
	})
}

// throughout checks that a condition stays true for a time.
func throughout(t testing.TB, d time.Duration, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(d); time.Now().Before(end); <-tick.C {
		if !ok() {
			t.Fatalf("not throughout: %s", what)
		}
	}
}

// keys returns the keys of a queue, oldest first.
func (m *member) keys(name string) []*kvpb.KeyValue {
	m.t.Helper()
	kvs, _, err := m.readQueue(bg(m.t), []byte(name), false)
	if err != nil {
		m.t.Fatal(err)
	}
	var out []*kvpb.KeyValue
	for _, e := range newQueue(kvs).keys {
		out = append(out, e.kv)
	}
	return out
}

func (m *member) untilQueue(name string, n int) {
	m.t.Helper()
	testbed.Until(m.t, fmt.Sprintf("%d keys of %s", n, name), func() bool { return len(m.keys(name)) == n })
}

func (m *member) put(key, value string) {
	m.t.Helper()
	if _, err := m.node.Put(bg(m.t), &rpcpb.PutRequest{Key: []byte(key), Value: []byte(value)}); err != nil {
		m.t.Fatal(err)
	}
}

// applied returns the index of the last log entry that the member has applied.
func (m *member) applied() uint64 { return m.node.Status().GetRaftAppliedIndex() }
