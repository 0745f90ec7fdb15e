package space

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap/zaptest"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/pace"
)

// fakeFile is a data file whose defragmentation takes a minute, or ends with err.
type fakeFile struct {
	total, used int64
	err         error
	runs        atomic.Int32
}

func (f *fakeFile) Size() (total, inUse int64) { return f.total, f.used }

func (*fakeFile) Limits() pace.Limits { return pace.DefaultLimits() }

func (f *fakeFile) Defragment(ctx context.Context, _ backend.Sweep) error {
	f.runs.Add(1)
	if f.err != nil {
		return f.err
	}
	select {
	case <-time.After(time.Minute):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// startDefragmenter runs a defragmenter of the file until stop is called.
func startDefragmenter(t *testing.T, file *atomic.Pointer[fakeFile], atStart int64) (d *Defragmenter, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	d = NewDefragmenter(DefragOptions{
		File: func() File { return file.Load() }, Ending: ctx.Done(), AtStart: atStart, Pacer: new(pace.Pacer), Logger: zaptest.NewLogger(t),
		Inflight: prometheus.NewGauge(prometheus.GaugeOpts{Name: "inflight"}), Took: prometheus.NewHistogram(prometheus.HistogramOpts{}),
	})
	ended := make(chan error)
	go func() { ended <- d.Run(ctx) }()
	return d, func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

// A member defragments only a large data file, and only if more than half of it is free.
func TestDefragmentsByItself(t *testing.T) {
	for _, tc := range []struct {
		total, used int64
		want        bool
	}{{1 << 30, 1 << 28, true}, {1 << 30, 1<<29 + 1, false}, {1 << 20, 1 << 10, false}} {
		synctest.Test(t, func(t *testing.T) {
			var file atomic.Pointer[fakeFile]
			file.Store(&fakeFile{total: tc.total, used: tc.used})
			d, stop := startDefragmenter(t, &file, 0)
			reg := prometheus.NewRegistry()
			reg.MustRegister(d.o.Inflight)
			time.Sleep(defragCheck + time.Second)
			all, err := reg.Gather()
			if err != nil {
				t.Fatal(err)
			}
			if got := all[0].Metric[0].Gauge.GetValue(); (got == 1) != tc.want {
				t.Errorf("%v defragmentations are running", got)
			}
			stop()
			if got := file.Load().runs.Load() > 0; got != tc.want {
				t.Errorf("%d bytes, %d used: %v, want %v", tc.total, tc.used, got, tc.want)
			}
		})
	}
}

// A member can defragment a small data file at the start, and then only if enough of it is free.
func TestDefragmentsAtStart(t *testing.T) {
	for free, want := range map[int64]int32{1 << 20: 0, 1<<20 + 1: 1} {
		synctest.Test(t, func(t *testing.T) {
			var file atomic.Pointer[fakeFile]
			file.Store(&fakeFile{total: 1<<20 + free, used: 1 << 20})
			_, stop := startDefragmenter(t, &file, 1<<20)
			synctest.Wait()
			stop()
			if got := file.Load().runs.Load(); got != want {
				t.Errorf("%d free bytes: %d runs, want %d", free, got, want)
			}
		})
	}
}

// A call continues with the file of a snapshot that replaces the data file. Callers that give up, errors
// and the end of the member end a call, too.
func TestDefragmentCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var file atomic.Pointer[fakeFile]
		file.Store(&fakeFile{err: backend.ErrDefragStopped})
		d, stop := startDefragmenter(t, &file, 0)
		next := new(fakeFile)
		time.AfterFunc(time.Second, func() { file.Store(next) })
		if err := d.Defragment(t.Context()); err != nil || next.runs.Load() != 1 {
			t.Errorf("over a snapshot: %v, %d runs", err, next.runs.Load())
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := d.Defragment(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a caller that gives up: %v", err)
		}
		broken := errors.New("no room")
		file.Store(&fakeFile{err: broken}) // for the call after the running one
		if err := d.Defragment(t.Context()); !errors.Is(err, broken) {
			t.Errorf("a failure: %v", err)
		}

		file.Store(new(fakeFile))
		time.AfterFunc(time.Second, stop)
		if err := d.Defragment(t.Context()); !errors.Is(err, errs.ErrStopped) {
			t.Errorf("at the end of the member: %v", err)
		}
		if err := d.Defragment(t.Context()); !errors.Is(err, errs.ErrStopped) {
			t.Errorf("after the end of the member: %v", err)
		}
		synctest.Wait()
	})
}
