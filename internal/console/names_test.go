package console

import (
	"fmt"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestNamesOfLeases(t *testing.T) {
	s := newSite(t, nil)
	ctx, c := testnode.Context(t), s.node.Client()
	testnode.AwaitLeaseLevel(t, c)
	for i, name := range []string{"<b>first", "second"} {
		id := client.LeaseID(i + 1)
		s.must(c.Grant(ctx, 3600, client.WithLeaseID(id), client.WithLeaseName(name)))
		s.must(c.Put(ctx, fmt.Sprint("e/", int64(id)), "address", client.WithLease(id)))
	}
	q := all[queue](s, "queues", query{Names: all[[]byte](s, "locks", query{})})
	if len(q) != 1 || !q[0].Election || q[0].Holders[0].Name != "<b>first" || q[0].Waiters[0].Name != "second" || string(q[0].Waiters[0].Value) != "address" {
		t.Errorf("queues: %+v", q)
	}
	if got := all[lease](s, "leases", query{}); len(got) != 2 || got[1].Name != "second" {
		t.Errorf("leases: %+v", got)
	}
}

func TestOwnersOfLeases(t *testing.T) {
	s := newSite(t, nil)
	testnode.AwaitLeaseLevel(t, s.node.Client())
	s.enableAuth()
	put := map[string]any{"request_put": map[string]any{"key": []byte("a"), "ttl_seconds": 3600}}
	s.logIn("root")
	_, answer := s.call("v3/kv/txn", map[string]any{"success": []any{put}})
	if got := all[lease](s, "leases", query{}); len(got) != 1 || got[0].Owner != "root" {
		t.Errorf("leases: %+v, after the answer %s", got, answer)
	}
}
