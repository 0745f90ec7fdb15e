package lessor

import (
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
)

// A grant over HTTP has no TTL if the client has spelled the field "ttl".
func TestGrantWithoutTTLWarnsOnceAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.WarnLevel)
		c, end := start(t, 1, func(o *Options) { o.Logger = zap.New(core) })
		defer end()
		close(c.revoke)
		leader := c.members[0]
		grant := func(ttl int64, wantWarnings int) {
			t.Helper()
			granted := must.Get(leader.LeaseGrant(t.Context(), &rpcpb.LeaseGrantRequest{TTL: ttl}))(t)
			warnings := logs.FilterMessageSnippet("without a TTL").Len()
			if granted.TTL != leader.MinTTL() || warnings != wantWarnings {
				t.Errorf("TTL %d: got a lease of %d s and %d warnings, want %d s and %d",
					ttl, granted.TTL, warnings, leader.MinTTL(), wantWarnings)
			}
		}
		grant(1, 0)
		grant(0, 1)
		time.Sleep(59 * time.Minute)
		grant(0, 1)
		time.Sleep(time.Minute)
		grant(0, 2)
	})
}
