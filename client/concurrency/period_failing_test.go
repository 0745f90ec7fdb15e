package concurrency_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/embed/coorddtest"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/protocol/period"
)

// lastRun returns the record of the job j.
func lastRun(t *testing.T, c *client.Client) period.Record {
	t.Helper()
	return must.Get(period.Parse(must.Get(c.Get(t.Context(), "j.last-run"))(t).Kvs[0].Value))(t)
}

// every runs the job j in another goroutine until the test ends.
func every(t *testing.T, c *client.Client, period time.Duration, f func(context.Context) error, opts ...concurrency.SessionOption) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := concurrency.Every(t.Context(), c, "j", period, f, opts...); t.Context().Err() == nil {
			t.Errorf("Every has given up: %v", err)
		}
	})
}

// Each panic ends a process with its member, which takes half a minute to return.
func TestPanickingJobKeepsTheQuorum(t *testing.T) {
	testenv.SkipLong(t)
	synctest.Test(t, func(t *testing.T) {
		cluster := coorddtest.Start(t, 3, func(c *embed.Config) { c.Heartbeat, c.ElectionTimeout = 400*time.Millisecond, 2*time.Second })
		ctx, stop := context.WithCancel(t.Context())
		var processes sync.WaitGroup
		defer processes.Wait()
		defer stop()
		died := make(chan int, 3)
		start := func(host int) {
			c := cluster.Node(host).Client()
			processes.Go(func() {
				defer func() {
					if recover() != nil {
						died <- host
					}
				}()
				_ = concurrency.Every(ctx, c, "j", time.Minute, func(context.Context) error { panic("a bug") })
			})
		}
		for host := range 3 {
			start(host)
		}
		c := cluster.Client()
		var lost atomic.Int64 // seconds without a quorum
		processes.Go(func() {
			for ctx.Err() == nil {
				second, cancel := context.WithTimeout(ctx, time.Second)
				if _, err := c.Get(second, "k"); err != nil {
					lost.Add(1)
				}
				<-second.Done()
				cancel()
			}
		})
		crashes, back := 0, make(chan int, 3)
		for end := time.After(time.Hour); end != nil && lost.Load() <= 180; {
			select {
			case host := <-died:
				crashes++
				cluster.Isolate(host) // so that it cannot hand over
				cluster.Stop(host)
				time.AfterFunc(30*time.Second, func() { back <- host })
			case host := <-back:
				cluster.Heal(host)
				cluster.Restart(host)
				start(host)
			case <-end:
				end = nil
			}
		}
		t.Logf("%d crashes, and %d s without a quorum", crashes, lost.Load())
		if lost.Load() > 180 || crashes < 8 {
			t.Fatal("want a quorum for 95 % of the hour, and further attempts")
		}
		if last := lastRun(t, c); last.Failures != crashes || last.State != period.Abandoned {
			t.Errorf("the record is %+v", last)
		}
	})
}

func TestRecordCountsFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := coorddtest.Start(t, 1).Client()
		wantRun(t, c, 24*time.Second, true, succeed)
		success := lastRun(t, c).Start
		time.Sleep(24 * time.Second)
		for _, f := range []func(context.Context) error{
			func(context.Context) error { return errors.New("no") },
			func(context.Context) error { _, err := c.Delete(t.Context(), "j/", client.WithPrefix()); return err },
			func(ctx context.Context) error { <-ctx.Done(); return nil },
		} {
			if ran, err := concurrency.OncePer(t.Context(), c, "j", 24*time.Second, f, concurrency.WithJobTimeout(time.Second)); !ran || err == nil {
				t.Errorf("ran: %v; error: %v", ran, err)
			}
		}
		if last := lastRun(t, c); last.Failures != 3 || !last.LastSuccess.Equal(success) || last.Error != "the run has exceeded its timeout of 1s" {
			t.Errorf("after three failures: %+v", last)
		}
		time.Sleep(18 * time.Second)
		wantRun(t, c, 24*time.Second, true, succeed)
		if last := lastRun(t, c); last.Failures != 0 || !last.LastSuccess.After(success) {
			t.Errorf("after a success: %+v", last)
		}
		time.Sleep(5 * time.Second)
		wantRun(t, c, 24*time.Second, true, succeed) // the late repetition has not displaced this run
	})
}

func TestHungRunLosesItsLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := coorddtest.Start(t, 1).Client()
		var holder, waiter reports
		hung := make(chan context.Context, 1)
		every(t, c, 8*time.Second, func(ctx context.Context) error { hung <- ctx; <-t.Context().Done(); return nil },
			concurrency.WithJobTimeout(5*time.Second), holder.option())
		ctx := <-hung
		every(t, c, 8*time.Second, succeed, waiter.option())
		time.Sleep(14 * time.Second)
		if last := lastRun(t, c); last.State != period.Started || !errors.Is(context.Cause(ctx), concurrency.ErrJobTimeout) {
			t.Errorf("before the end of the TTL: %+v, %v", last, context.Cause(ctx))
		}
		time.Sleep(4 * time.Second)
		holder.want(t, "has not returned")
		waiter.want(t, "more than its period of 8s")
		fenced := must.Get(c.Txn(t.Context()).If(concurrency.Holds(ctx)).Then(client.OpPut("result", "")).Commit())(t)
		if last := lastRun(t, c); last.State != period.Succeeded || fenced.Succeeded {
			t.Errorf("after it: %+v; the hung run can write: %v", last, fenced.Succeeded)
		}
	})
}

func TestAnotherProcessRepeatsAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := coorddtest.Start(t, 1).Client()
		var seen reports
		every(t, c, 80*time.Second, func(context.Context) error { return errors.New("no disk") }, seen.option())
		time.Sleep(9900 * time.Millisecond)
		every(t, c, 80*time.Second, succeed)
		time.Sleep(20 * time.Second)
		seen.want(t, `the job "j" has failed: no disk`)
		if last := lastRun(t, c); last.State != period.Succeeded {
			t.Errorf("%+v", last)
		}
	})
}

// Other writes make the times of the leader up to a second old.
func TestEveryKeepsShortPeriods(t *testing.T) {
	testenv.SkipLong(t)
	for _, period := range []time.Duration{time.Second, 1200 * time.Millisecond, 1500 * time.Millisecond, 1900 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c := coorddtest.Start(t, 1).Client()
			var runs atomic.Int64
			count := func(context.Context) error { runs.Add(1); return nil }
			every(t, c, period, count)
			for end := time.Now().Add(40 * period); time.Now().Before(end); {
				must.Get(c.Put(t.Context(), "other", ""))(t)
				time.Sleep(130 * time.Millisecond)
			}
			if n := runs.Load(); n < 40 || n > 41 {
				t.Errorf("%d runs in 40 periods of %v", n, period)
			}
		})
	}
}
