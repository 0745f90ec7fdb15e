package lessor

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
)

// A leader with damaged data skips revokes that others have acknowledged. A recent confirmation does not make up for that.
func TestDamagedLeaderRenewsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var damaged atomic.Bool
		c, end := start(t, 2, func(o *Options) {
			o.Trusted = func() error { return map[bool]error{true: errs.ErrDiverged}[damaged.Load()] }
		})
		defer end()
		leader := c.members[0]
		id := must.Get(leader.LeaseGrant(t.Context(), &rpcpb.LeaseGrantRequest{TTL: 60}))(t).ID
		must.Get(leader.LeaseRenew(t.Context(), id))(t)
		damaged.Store(true)
		if ttl, err := leader.LeaseRenew(t.Context(), id); !errors.Is(err, errs.ErrDiverged) {
			t.Errorf("renewed for %d s: %v", ttl, err)
		}
	})
}
