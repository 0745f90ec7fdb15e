package space

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/pace"
)

const (
	// defragCheck is the time between two checks whether most of the file is free.
	defragCheck = 5 * time.Minute
	// replacementCheck is the interval of checks whether a received data file is installed.
	replacementCheck = 20 * time.Millisecond
	// progressInterval is the time between two lines about the progress of a defragmentation.
	progressInterval = 5 * time.Second
)

// File is the part of a data file that a defragmenter uses.
type File interface {
	Size() (total, inUse int64)
	Limits() pace.Limits
	Defragment(ctx context.Context, hooks backend.Sweep) error
}

// DefragOptions configure a Defragmenter.
type DefragOptions struct {
	File     func() File     // returns the current data file
	AtStart  int64           // free bytes above which Run begins with a defragmentation; 0 = never
	Ending   <-chan struct{} // closed when the member begins to end
	Pacer    *pace.Pacer
	Inflight prometheus.Gauge
	Took     prometheus.Histogram
	Logger   *zap.Logger
}

// Defragmenter returns free space of the data file to the file system: if a caller asks for it, and if
// more than half of a large file is free, or a certain number of bytes at the start. Package backend describes how the
// member continues to work meanwhile.
type Defragmenter struct {
	o     DefragOptions
	calls chan chan<- error // each call sends a channel with room for its result
}

// NewDefragmenter returns a Defragmenter. The caller must call Run.
func NewDefragmenter(o DefragOptions) *Defragmenter {
	return &Defragmenter{o: o, calls: make(chan chan<- error)}
}

// Defragment replaces the data file by one without free space. If ctx ends, the defragmentation
// continues without the caller.
func (d *Defragmenter) Defragment(ctx context.Context) error {
	done := make(chan error, 1)
	select {
	case d.calls <- done:
	case <-ctx.Done():
		return ctx.Err()
	case <-d.o.Ending:
		return errs.ErrStopped
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-d.o.Ending:
		return errs.ErrStopped
	}
}

// Run does one defragmentation after another until ctx ends.
func (d *Defragmenter) Run(ctx context.Context) error {
	if total, used := d.o.File().Size(); d.o.AtStart > 0 && total-used > d.o.AtStart {
		_ = d.defragment(ctx) // it has logged its error, and the member can do without
	}
	tick := time.NewTicker(defragCheck)
	defer tick.Stop()
	for {
		var done chan<- error = make(chan error, 1)
		select {
		case done = <-d.calls:
		case <-tick.C:
			if total, used := d.o.File().Size(); total < d.o.File().Limits().DefragFrom || used > total/2 {
				continue
			}
		case <-ctx.Done():
			return nil
		}
		done <- d.defragment(ctx)
	}
}

// defragment defragments the current data file. If a snapshot of the leader replaces the file
// meanwhile, it continues with the new one.
func (d *Defragmenter) defragment(ctx context.Context) error {
	d.o.Inflight.Set(1)
	defer d.o.Inflight.Set(0)
	for ctx.Err() == nil {
		begin, f := time.Now(), d.o.File()
		before, used := f.Size()
		d.o.Logger.Info("defragmenting", zap.Int64("current-db-size-bytes", before), zap.Int64("current-db-size-in-use-bytes", used))
		err := f.Defragment(ctx, d.hooks(ctx))
		switch {
		case err == nil:
			after, _ := f.Size()
			d.o.Took.Observe(time.Since(begin).Seconds())
			d.o.Logger.Info("finished defragmenting directory", zap.Int64("current-db-size-bytes", after),
				zap.Int64("current-db-size-bytes-diff", after-before), zap.Duration("took", time.Since(begin)))
			return nil
		case errors.Is(err, backend.ErrDefragStopped):
			d.awaitReplacement(ctx, f)
		case ctx.Err() == nil:
			d.o.Logger.Warn("failed to defragment the data file", zap.Error(err))
			return err
		}
	}
	return errs.ErrStopped
}

// hooks returns the hooks of one defragmentation, which yield to the WAL and log the progress.
func (d *Defragmenter) hooks(ctx context.Context) backend.Sweep {
	logged := time.Now()
	return backend.Sweep{
		Pace: d.o.Pacer.Hook(ctx),
		Progress: func(done, size int64) {
			if time.Since(logged) >= progressInterval {
				logged = time.Now()
				d.o.Logger.Info("still defragmenting", zap.Int64("bytes", done), zap.Int64("total-bytes", size))
			}
		},
	}
}

// awaitReplacement waits until another data file has replaced f, or until ctx ends. The apply loop is
// installing the other one.
func (d *Defragmenter) awaitReplacement(ctx context.Context, f File) {
	tick := time.NewTicker(replacementCheck)
	defer tick.Stop()
	for d.o.File() == f {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}
