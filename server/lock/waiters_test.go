package lock

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
)

// Of more queues than it reads, Queues has the longest. Other keys with a lease do not count.
func TestQueuesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		put := func(key []byte, lease int64) {
			_, err := m.node.Put(bg(t), &rpcpb.PutRequest{Key: key, Lease: lease})
			must.OK(t, err)
		}
		for n := range 3 {
			lease := m.lease(3600)
			put(fmt.Appendf(nil, "a-service/%d", n), lease)
			put(keyOf([]byte("z-longest"), lease), lease)
			for i := 0; i < maxCounted && n < 2; i++ {
				put(keyOf(fmt.Appendf(nil, "lock%d", i), lease), lease)
			}
		}
		got := m.Queues(bg(t), m.node.LeasedKeys())
		if len(got) != maxCounted || got["z-longest"] != 2 || got["lock0"] != 1 || got["a-service"] != 0 {
			t.Errorf("got %d queues: %v", len(got), got)
		}
	})
}
