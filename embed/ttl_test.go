package embed_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
)

// A key expires in a program that runs for less than the TTL each time. A lease of a client gets its TTL again.
func TestTTLCountsAcrossRestarts(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		for run, want := range []int64{2, 2, 1} {
			n, err := embed.Start(ctx, embed.NewTestConfig(dir))
			must.OK(t, err)
			c := n.Client()
			if run == 0 {
				_, err = c.Put(ctx, "k/ttl", "v", client.WithTTL(12*time.Second))
				must.OK(t, err)
				_, err = c.Grant(ctx, 12, client.WithLeaseID(7))
				must.OK(t, err)
				_, err = c.Put(ctx, "k/lease", "v", client.WithLease(7))
				must.OK(t, err)
			}
			time.Sleep(5500 * time.Millisecond)
			r, err := c.Get(ctx, "k/", client.WithPrefix())
			must.OK(t, err)
			must.OK(t, n.Close())
			if r.Count != want || string(r.Kvs[0].Key) != "k/lease" {
				t.Fatalf("run %d: keys %v", run, r.Kvs)
			}
		}
	})
}
