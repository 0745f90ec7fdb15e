package pace

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const ms = time.Millisecond

// work runs steps of 10 ms, each beside a flush of the given duration, and returns the time of its pauses.
func work(t *testing.T, j *Job, steps int, flush time.Duration) time.Duration {
	begin := time.Now()
	for range steps {
		<-time.After(10 * ms)
		j.pacer.Flushed(flush)
		if err := j.Yield(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	return time.Since(begin) - time.Duration(steps)*10*ms
}

// A job of one second pauses for the delay of the WAL, and never for more than a second.
func TestPauses(t *testing.T) {
	for name, x := range map[string]struct{ usual, beside, want time.Duration }{
		"fast disk":              {ms / 10, ms, 0},
		"slow disk, as usual":    {20 * ms, 30 * ms, 0},
		"a little delayed":       {3 * ms, 8 * ms, 200 * ms},
		"much delayed":           {ms, time.Second, time.Second},
		"usual time is not seen": {0, 20 * ms, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := new(Pacer)
			if x.usual > 0 {
				p.Flushed(x.usual)
			}
			if got := work(t, p.Job(), 100, x.beside); got != x.want {
				t.Errorf("%s: paused for %v, want %v", name, got, x.want)
			}
		})
	}
}

// The delays that a job causes never become the usual duration. A disk that stays slow without jobs does.
func TestUsualDuration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(Pacer)
		p.Flushed(ms)
		j := p.Job()
		work(t, j, 1000, 20*ms)
		if got := work(t, j, 10, 20*ms); got != 100*ms {
			t.Errorf("a long job paused for %v", got)
		}
		<-time.After(2 * settle)
		for range 2 * memory {
			p.Flushed(20 * ms)
		}
		if got := work(t, p.Job(), 10, 20*ms); got != 0 {
			t.Errorf("a later job paused for %v", got)
		}
	})
}

// A job pays for a disk that has hung for a bounded time, and not at all if it began afterwards.
func TestRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(Pacer)
		j := p.Job()
		p.Flushed(time.Minute)
		if got := work(t, p.Job(), 10, 0); got != 0 {
			t.Errorf("a new job paused for %v", got)
		}
		if got := work(t, j, 1000, 0); got != maxOwed {
			t.Errorf("the job paused for %v", got)
		}
	})
}

// A job that has not paused for a while stops during an overload, but only for the time that it has saved.
func TestOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(Pacer)
		p.Flushed(ms)
		j := p.Job()
		work(t, j, 1000, ms)
		first := work(t, j, 1, 72*ms)
		if first != 520*ms {
			t.Errorf("after a delay of 70 ms, the job paused for %v", first)
		}
		if got := first + work(t, j, 100, 72*ms); got != maxSaved+time.Second {
			t.Errorf("in a second of work under overload, the job paused for %v", got)
		}
	})
}

// The flushes beside a compaction do not become the usual duration for the defragmentation after it.
func TestBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(Pacer)
		for range memory { // unless there are no others
			p.Busy()
			p.Flushed(8 * ms)
		}
		for range 2 * memory {
			p.Busy()
			<-time.After(20 * ms)
			p.Flushed(20 * ms)
		}
		if got := work(t, p.Job(), 10, 20*ms); got != 40*ms {
			t.Errorf("the job paused for %v", got)
		}
	})
}

func TestPauseEndsWithContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(Pacer)
		j := p.Job()
		<-time.After(time.Second)
		p.Flushed(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), ms)
		defer cancel()
		begin := time.Now()
		if err := j.Yield(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(begin) != ms {
			t.Errorf("after %v: %v", time.Since(begin), err)
		}
	})
}

// A writer that is faster than the disk is never more than two pieces ahead of it.
func TestFlusherBoundsDirtyBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var written, durable atomic.Int64
		f := &Flusher{Sync: func() error {
			covered := written.Load()
			<-time.After(20 * ms)
			durable.Store(covered)
			return nil
		}}
		var most int64
		for range 100 {
			<-time.After(ms)
			most = max(most, written.Add(piece/4)-durable.Load())
			if err := f.Wrote(piece / 4); err != nil {
				t.Fatal(err)
			}
		}
		if err := f.Wait(); err != nil || most != 2*piece || durable.Load() != written.Load() {
			t.Errorf("at most %d bytes were dirty, %d of %d are durable: %v", most, durable.Load(), written.Load(), err)
		}
	})
}

func TestFlusherReturnsEachError(t *testing.T) {
	failed := errors.New("disk failed")
	f := &Flusher{Sync: func() error { return failed }}
	for name, next := range map[string]func() error{"Wait": f.Wait, "Wrote": func() error { return f.Wrote(piece) }} {
		if err := f.Wrote(piece); err != nil {
			t.Fatal(err)
		}
		if err := next(); !errors.Is(err, failed) {
			t.Errorf("%s returns %v", name, err)
		}
	}
}
