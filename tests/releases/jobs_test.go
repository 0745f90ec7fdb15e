package releases

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	job "github.com/coordd/coordd/protocol/period"
	"github.com/coordd/coordd/tests/cluster"
)

// Callers of the last release and of this one repeat each other's runs, unless those have succeeded.
func TestJobsBesideTheLastRelease(t *testing.T) {
	program := previous.program(t)
	members := cluster.Prepare(t, 1)
	members.Start(t)
	url := members.Members[0].ClientURL
	c := must.Get(client.New([]string{url}))(t)
	defer c.Close()
	oldRuns := func(name, exit string) bool {
		out, err := output(root, program, "lock", "--endpoints", url, "--command-timeout=1m", "--ttl=600", "--once-per=1h", name,
			"sh", "-c", "echo ran; exit "+exit)
		if exit == "0" {
			must.OK(t, err)
		}
		return strings.Contains(out, "ran")
	}
	ttl := concurrency.WithTTL(10 * time.Minute)
	newRuns := func(name string) bool {
		return must.Get(concurrency.OncePer(t.Context(), c, name, time.Hour, func(context.Context) error { return nil }, ttl))(t)
	}
	for _, state := range []job.State{job.Succeeded, job.Failed, job.Stopped, job.Abandoned} {
		name := string(state)
		ctx, stop := context.WithCancel(t.Context())
		waiting, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		records := c.Watch(waiting, name+job.RecordSuffix, client.WithRev(1))
		ended := make(chan error, 1)
		go func() {
			ended <- concurrency.Every(ctx, c, name, time.Hour, func(held context.Context) error {
				switch state {
				case job.Succeeded:
					return nil
				case job.Stopped:
					stop()
				case job.Abandoned:
					_, _ = c.Delete(ctx, name+"/", client.WithPrefix())
				}
				return errors.New("failed")
			}, ttl)
		}()
		for last := (job.Record{}); last.State != state; {
			for _, e := range must.Get(records.Next(waiting))(t).Events {
				last = must.Get(job.Parse(e.Kv.Value))(t)
			}
		}
		stop()
		<-ended
		must.Get(c.Delete(t.Context(), name+"/", client.WithPrefix()))(t) // a busy machine can miss the release
		if oldRuns(name, "0") != (state != job.Succeeded) || newRuns(name) {
			t.Errorf("after a run that has %s, the job has not succeeded exactly once", state)
		}
	}
	if oldRuns("old", "1"); !newRuns("old") || oldRuns("old", "0") {
		t.Error("after a failure of the last release, the job has not succeeded exactly once")
	}
}
