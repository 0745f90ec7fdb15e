package ctl

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/recipe"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/must"
)

func TestLocksWithJobQueue(t *testing.T) {
	inLab(t, func(l *lab) {
		l.found("m1")
		ctx, stop := context.WithCancel(l.t.Context())
		var workers sync.WaitGroup
		defer workers.Wait()
		defer stop()
		q := recipe.NewJobQueue(l.nodes["m1"].Client(), "shop/mails")
		run := func(ctx context.Context, job *recipe.Job) error {
			if job.Value == "slow" {
				<-ctx.Done()
			}
			return errors.New("no\nroute\u009b")
		}
		for i := range 2 {
			workers.Go(func() {
				policy := recipe.RetryPolicy{Attempts: 2, Pause: time.Minute}
				_ = q.Serve(ctx, policy, run, concurrency.WithName(fmt.Sprint("mailer-", i))) // ends with ctx
			})
		}
		for _, value := range []string{"slow", "bad", strings.Repeat("long", 100)} {
			must.OK(l.t, q.Add(ctx, value))
		}
		l.wait(time.Second)
		l.want("locks shop/", 0, "queue shop/mails length 3 paused 2 aside 0 workers 2 oldest job", "value slow since",
			"busy worker", "idle worker", "name mailer-0", "name mailer-1", "paused job", "attempt 1 has failed: no", "long…")
		l.wait(2 * time.Minute)
		l.want("locks --queue-limit 1", 0, "length 1 paused 0 aside 2", "aside job", "attempt 2 has failed", "and 1 more")
		for _, format := range []string{"simple", "table", "fields", "json"} {
			if out := l.want("locks -w "+format, 0, "route"); format != "json" && strings.Contains(out, "\u009b") {
				l.t.Errorf("%s has a control character", format)
			}
		}

		var ids []string
		for job, err := range q.Aside(ctx) {
			must.OK(l.t, err)
			ids = append(ids, job.ID)
		}
		l.want("locks --retry all", cli.ExitArguments)
		l.want("locks --retry all --drop all shop/mails", cli.ExitArguments)
		l.want("locks --retry all shop/typo", 1, "no job")
		l.want("locks --drop "+ids[0]+" shop/mails", 0, "1")
		l.want("locks --retry "+ids[0]+" shop/mails", 1, "no such job")
		l.want("locks --retry "+ids[1]+" shop/mails", 0, "1")
		l.wait(time.Second)
		l.want("locks", 0, "length 2 paused 1 aside 0", "attempt 1 has failed")
	})
}
