package console

import (
	"fmt"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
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

func TestUserSeesItsOwnLeases(t *testing.T) {
	s := newSite(t, nil)
	ctx, c := testnode.Context(t), s.node.Client()
	testnode.AwaitLeaseLevel(t, c)
	s.must(c.Grant(ctx, 3600, client.WithLeaseID(1000))) // without an owner
	s.must(c.Put(ctx, "a/shared", "", client.WithLease(1000)))
	s.enableAuth("a/")
	as := func(user string) *client.Client {
		c, err := client.NewFromConn(s.node.Conn(), client.WithCredentials(user, "secret"))
		must.OK(t, err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	alice, root := as("alice"), as("root")
	const own = leasesPerPage + 1
	for id := range client.LeaseID(own) {
		s.must(alice.Grant(ctx, 3600, client.WithLeaseID(id+1)))
	}
	s.must(root.Grant(ctx, 3600))
	s.must(root.Put(ctx, "a/k", "", client.WithLease(1)))
	s.must(root.Put(ctx, "secret", "", client.WithLease(2)))
	s.logIn("alice")
	for _, limits := range []string{"[]", "[{alice 51 60}]"} {
		got := all[lease](s, "leases", query{})
		if len(got) != own+1 || got[0].Count != 1 || !got[1].Hidden || got[1].Keys != nil || got[own-1].Owner != "alice" || got[own].ID != 1000 {
			t.Errorf("leases: %+v", got)
		}
		if got := fmt.Sprint(all[leaseLimit](s, "limits", query{})); got != limits {
			t.Errorf("limits: %s, want %s", got, limits)
		}
		s.must(root.Users().IsolateLeases(ctx, "alice", 60))
	}
}
