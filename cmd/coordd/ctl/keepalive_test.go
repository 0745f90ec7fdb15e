package ctl

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// The command keeps a lease through an outage that is longer than its TTL, and still reports the end of the lease.
func TestKeepAliveThroughOutage(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1")
		id := must.Get(l.nodes["m1"].Client().Grant(l.t.Context(), 5))(l.t).ID
		var out string
		ended := make(chan int, 1)
		go func() {
			var code int
			out, code = l.run(fmt.Sprintf("lease keep-alive %x --endpoints m1:2379", id))
			ended <- code
		}()
		l.wait(3 * time.Second)
		l.stop("m1")
		l.wait(20 * time.Second)
		l.start("m1")
		l.settle()
		ctx, cancel := context.WithTimeout(l.t.Context(), time.Minute)
		defer cancel()
		must.Get(l.nodes["m1"].Client().Revoke(ctx, client.LeaseID(id)))(l.t)
		if code := <-ended; code != cli.ExitFailed || !strings.Contains(out, "expired or revoked") {
			l.t.Errorf("exit code %d:\n%s", code, out)
		}
	})
}
