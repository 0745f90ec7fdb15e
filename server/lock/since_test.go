package lock

import (
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
)

// Each holder costs a read of an earlier revision. Those beyond the bound are listed without one.
func TestHeldRevisionsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		name := []byte("job")
		for range maxPastQueues + 5 {
			_, err := m.Lock(bg(t), Connection{}, &lockpb.LockRequest{Name: name, Lease: m.lease(3600), Shared: true})
			must.OK(t, err)
		}
		_, err := m.node.Put(bg(t), &rpcpb.PutRequest{Key: []byte("other")})
		must.OK(t, err)
		r, err := m.List(bg(t), &coorddpb.ListLocksRequest{Name: name, Since: true})
		must.OK(t, err)
		if len(r.Holders) != maxPastQueues+5 {
			t.Fatalf("%d holders", len(r.Holders))
		}
		for i, e := range r.Holders {
			want := e.FencingToken
			if i >= maxPastQueues {
				want = 0
			}
			if e.HeldRevision != want {
				t.Errorf("holder %d has the revision %d, want %d", i, e.HeldRevision, want)
			}
		}
	})
}
