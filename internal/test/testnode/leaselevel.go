package testnode

import (
	"errors"
	"testing"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
)

// AwaitLeaseLevel waits until a new cluster has the format level for names of leases and puts with a
// TTL. It changes no key.
func AwaitLeaseLevel(t testing.TB, c *client.Client) {
	t.Helper()
	ctx := Context(t)
	for { // the member waits for some time before each refusal
		_, err := c.Txn(ctx).Else(client.OpPut("never", "", client.WithTTL(time.Hour))).Commit()
		if !errors.Is(err, errs.ErrPutTTLUnsupported) {
			must.OK(t, err)
			return
		}
	}
}
