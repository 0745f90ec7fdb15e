package server

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/member"
)

// Two members that use the same request ids get their own results.
func TestMembersWithEqualRequestIDs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		token, first, second := tokenOfCollision(t, c.cfgs)
		for i := range c.cfgs {
			c.cfgs[i].ClusterToken = token
		}
		c.run()
		a, b := c.nodes[first], c.nodes[second]
		if a.id == b.id || uint16(a.id) != uint16(b.id) {
			t.Fatalf("the members' ids are %x and %x", a.id, b.id)
		}
		for x, y := a.ids.Next(), b.ids.Next(); x != y; {
			if x < y {
				x = a.ids.Next()
			} else {
				y = b.ids.Next()
			}
		}
		for range 300 {
			var wg sync.WaitGroup
			for _, n := range []*Node{a, b} {
				wg.Go(func() {
					key := fmt.Appendf(nil, "%x", n.id)
					r, err := n.Put(t.Context(), &rpcpb.PutRequest{Key: key, Value: []byte("v"), PrevKv: true})
					if err != nil {
						t.Errorf("put at %x: %v", n.id, err)
					} else if r.PrevKv != nil && string(r.PrevKv.Key) != string(key) {
						t.Errorf("the put of %s was answered with key %s", key, r.PrevKv.Key)
					}
				})
			}
			wg.Wait()
			if t.Failed() {
				return
			}
		}
	})
}

// tokenOfCollision returns a cluster token with which the ids of two members have equal low 16
// bits, and the indexes of these members.
func tokenOfCollision(t *testing.T, cfgs []Config) (token string, first, second int) {
	t.Helper()
	for i := range 1 << 24 {
		token = fmt.Sprint("test", i)
		at := map[uint16]int{}
		for j, cfg := range cfgs {
			low := uint16(member.BootstrapID(cfg.PeerURLs, token))
			if other, ok := at[low]; ok {
				return token, other, j
			}
			at[low] = j
		}
	}
	t.Fatal("no token makes the ids collide")
	return "", 0, 0
}
