package ctl

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	groups "github.com/coordd/coordd/client/concurrency/group"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestDoctorServices(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = func(c *embed.Config) { c.AutoCompactionRetention = "1h" }
		l.found("m1")
		ctx, stop := context.WithCancel(l.t.Context())
		var instances sync.WaitGroup
		defer instances.Wait()
		defer stop()
		g := groups.New[string](l.nodes["m1"].Client(), "shop/workers", nil)
		for range 3 {
			instances.Go(func() {
				err := g.Serve(ctx, "host\u009b", 12, func(ctx context.Context, _ int) error { <-ctx.Done(); return nil })
				if !errors.Is(err, context.Canceled) {
					l.t.Error(err)
				}
			})
			l.findings("")
			l.wait(15 * time.Second)
		}
		l.want("locks", 0, "nobody holds a lock group shop/workers shards 12 unowned 0 instance", "owns 4 (")
		for _, format := range []string{"simple", "table", "fields", "json"} {
			if out := l.want("locks -w "+format, 0, "host"); format != "json" && strings.Contains(out, "\u009b") {
				l.t.Errorf("%s has a control character", format)
			}
		}

		const record = `put -- %s.last-run {"state":%q,"period_ms":1000,"start":"1999-01-01T00:00:00Z"}`
		l.want(fmt.Sprintf(record, "-old", "succeeded"), 0)
		l.want(fmt.Sprintf(record, "shop/mail", "failed"), 0)
		found := l.findings("", "job-overdue", "job-fails")
		l.want("status", 0, "healthy")
		if out := l.follow(found[0], "locks"); !strings.Contains(out, "job-overdue: ") {
			l.t.Error(out)
		}
		l.want("locks --forget", cli.ExitArguments)
		l.want("locks --forget shop/", 1, "no job")
		l.follow(found[0], "--forget")
		l.findings("", "job-fails")

		l.want(fmt.Sprintf(record, "other", "succeeded"), 0)
		for _, line := range []string{
			"user add root:p", "user add shop:p", "role add shop", "role grant-permission shop read shop/ --prefix",
			"user grant-role shop shop", "auth enable",
		} {
			l.want(line, 0)
		}
		l.findings("--user root:p", "job-overdue", "job-fails")
		l.findings("--user shop:p")
		l.want("doctor --user shop:p", 0, "Jobs and groups were not examined")
		l.findings("--user shop:p --service-prefix shop/", "job-fails")
		l.want("locks --user shop:p --forget shop/mail", 1, "permission denied")
	})
}
