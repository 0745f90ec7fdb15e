package integration

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func TestMain(m *testing.M) { cluster.Main(m) }

// testCluster is a cluster of three processes or of three embedded nodes.
type testCluster interface {
	Etcd(t testing.TB, members ...int) *clientv3.Client
	Native(t testing.TB, members ...int) *client.Client
	Endpoints(members ...int) []string
	Size() int
}

var (
	_ testCluster = (*cluster.Cluster)(nil)
	_ testCluster = (*cluster.Embedded)(nil)
)

// behaviour is a case of TestBehaviour.
type behaviour struct {
	name string
	test func(t *testing.T, s testCluster)
}

// TestBehaviour runs cases on both kinds of clusters. The cases share one cluster, so each uses
// keys with its own name as prefix (see key).
func TestBehaviour(t *testing.T) {
	// Package conformance checks these on processes, but it starts no embedded clusters.
	basics := []behaviour{
		{"PutGetDelete", putGetDelete}, {"Txn", txn}, {"Watch", watchChanges}, {"Lease", leases}, {"Locks", locks},
	}
	others := []behaviour{
		{"CancelledReads", cancelledReads}, {"Streams", streams}, {"MemberCalls", memberCalls},
		{"WatchHistory", watchHistory}, {"ManyWatchers", manyWatchers},
		{"LeaseEverywhere", leaseEverywhere}, {"NegativeLease", negativeLease}, {"LeaseAge", leaseAge},
		{"BothClients", bothClients}, {"BothKeepAlive", bothKeepAlive}, {"Elections", elections}, {"STM", stm},
		{"Compaction", compaction}, // last, because it removes the history
	}
	run := func(t *testing.T, s testCluster, cases []behaviour) {
		for _, c := range cases {
			t.Run(c.name, func(t *testing.T) { c.test(t, s) })
		}
	}
	t.Run("processes", func(t *testing.T) { run(t, cluster.New(t, 3), others) })
	t.Run("embedded", func(t *testing.T) { run(t, cluster.Embed(t, 3), slices.Concat(basics, others)) })
}

// key returns a key that no other case uses.
func key(t *testing.T, name string) string { return t.Name() + "/" + name }

// catchUp waits until each member has a leader, and has applied all that was acknowledged. Without it, a member may
// rightly answer serializable reads and watches from an older state.
func catchUp(t *testing.T, s testCluster) {
	t.Helper()
	for i := range s.Size() {
		must.Get(s.Etcd(t, i).Get(limited(t), "k"))(t)
	}
}

// limited returns the context of the test with a time limit that only a hanging call reaches.
func limited(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// single starts a cluster of one process and returns a client. The process must run until the end
// of the test.
func single(t *testing.T, args ...string) (*cluster.Member, *clientv3.Client) {
	t.Helper()
	c := cluster.New(t, 1, args...)
	t.Cleanup(func() {
		if !c.Members[0].Running() {
			t.Error("the process ended")
		}
	})
	return c.Members[0], c.Etcd(t)
}
