package server

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply/outcome"
	"github.com/coordd/coordd/member"
)

// Members of older releases would stop at an entry with an id.
func TestNoIDsBelowLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.cfgs[0].MaxFormatLevel = member.OriginLevel
		n := c.run().nodes[0]
		if offer := n.BeginWrites(); offer.Origin != 0 {
			t.Errorf("offer %v", offer)
		}
		for id, want := range map[outcome.ID]error{{Key: "a"}: errs.ErrIdempotencyKeyUnsupported, {Write: new(coorddpb.WriteID)}: errs.ErrOutcomeDropped} {
			if _, err := n.Put(outcome.NewContext(t.Context(), id), putRequest("k", "v")); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	})
}

// An id takes nothing from the size that a request may have.
func TestLargestRequestWithID(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.cfgs[0].MaxRequestBytes = 1000
		n := c.run().nodes[0]
		c.raised(n)
		r := &rpcpb.PutRequest{Key: []byte("k"), Value: make([]byte, 1000)}
		for _, err := n.Put(t.Context(), r); errors.Is(err, errs.ErrRequestTooLarge); _, err = n.Put(t.Context(), r) {
			r.Value = r.Value[1:]
		}
		if _, err := n.Put(outcome.NewContext(t.Context(), outcome.ID{Key: "a"}), r); err != nil {
			t.Error(err)
		}
	})
}

// Members with other election timeouts raise a short TTL differently. The write is still the same one.
func TestRepeatedPutWithShortTTL(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.cfgs[0].Tick, c.cfgs[1].Tick = 200*time.Millisecond, 400*time.Millisecond
		c.run()
		if ttl := c.nodes[0].leases.MinTTL(); ttl == c.nodes[1].leases.MinTTL() {
			t.Fatalf("the shortest TTL is %d s at both members", ttl)
		}
		revisions := map[int64]bool{}
		for _, n := range c.nodes {
			c.raised(n)
			r, err := n.Put(outcome.NewContext(t.Context(), outcome.ID{Key: "a"}), &rpcpb.PutRequest{Key: []byte("k"), TtlSeconds: 1})
			if err != nil {
				t.Fatal(err)
			}
			revisions[r.Header.Revision] = true
		}
		if len(revisions) != 1 {
			t.Errorf("revisions %v", revisions)
		}
	})
}
