package lessor

import (
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
)

func TestGrantRaisesShortTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, end := start(t, 1, func(*Options) {})
		defer end()
		close(c.revoke)
		leader := c.members[0]
		for ttl := range int64(2) {
			granted := must.Get(leader.LeaseGrant(t.Context(), &rpcpb.LeaseGrantRequest{TTL: ttl}))(t)
			if granted.TTL != leader.MinTTL() {
				t.Errorf("TTL %d: got a lease of %d s, want %d s", ttl, granted.TTL, leader.MinTTL())
			}
		}
	})
}
