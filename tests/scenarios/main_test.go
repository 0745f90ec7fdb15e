package scenarios

import (
	"context"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func TestMain(m *testing.M) { cluster.Main(m) }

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

// load puts n keys with one value, in large transactions.
func load(t *testing.T, c *clientv3.Client, n int, name func(i int) string, value string) {
	t.Helper()
	const batch = 100 // operations in one transaction
	for i := 0; i < n; i += batch {
		var ops []clientv3.Op
		for j := i; j < min(i+batch, n); j++ {
			ops = append(ops, clientv3.OpPut(name(j), value))
		}
		must.Get(c.Txn(limited(t)).Then(ops...).Commit())(t)
	}
}
