package backup

import (
	"context"
	"fmt"
	"io"
	"math"
	"sync/atomic"
	"time"
)

// Limits for the time in which an operation makes no progress, in seconds. They are counted in ticks, so a
// process that was paused does not blame its disk.
const (
	hangLimit = 60
	stopLimit = 3 // after the context has ended
)

// disk runs operations on the directory of the backups, and abandons one that hangs. It belongs to one goroutine.
type disk struct {
	dir       string
	abandoned *operation // the last one, or nil
}

// operation is a function that uses the disk, in a goroutine of its own.
type operation struct {
	ctx   context.Context // ends when the member stops, or the operation is abandoned
	quiet atomic.Int64    // seconds since the last progress
	done  chan struct{}
}

// use runs f and returns its result. If f makes no progress for hangLimit seconds, use returns an error and leaves f
// running. Later calls fail until f has returned. So f must not use what belongs to the caller.
func use[T any](ctx context.Context, d *disk, f func(*operation) (T, error)) (none T, _ error) {
	if err := ctx.Err(); err != nil {
		return none, err
	}
	if d.hangs() {
		return none, d.hangError()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	op := &operation{ctx: ctx, done: make(chan struct{})}
	var result T
	var err error
	go func() { // ends when the disk responds
		defer close(op.done)
		result, err = f(op)
	}()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-op.done:
			return result, err
		case <-tick.C:
		}
		if quiet := op.quiet.Add(1); quiet >= hangLimit || quiet >= stopLimit && ctx.Err() != nil {
			d.abandoned = op
			return none, d.hangError()
		}
	}
}

// do is like use, for a function without a result.
func (d *disk) do(ctx context.Context, f func(*operation) error) error {
	_, err := use(ctx, d, func(op *operation) (struct{}, error) { return struct{}{}, f(op) })
	return err
}

// hangs reports whether an abandoned operation is still running.
func (d *disk) hangs() bool {
	if d.abandoned == nil {
		return false
	}
	select {
	case <-d.abandoned.done:
		return false
	default:
		return true
	}
}

func (d *disk) hangError() error {
	return fmt.Errorf("the disk with the backup directory %s hangs: check that disk, or choose another --backup-dir", d.dir)
}

// progress records that the disk has responded.
func (op *operation) progress() { op.quiet.Store(0) }

// input is the data that an operation writes. A wait for them is no fault of the disk.
type input struct {
	op   *operation
	from io.Reader
}

func (in input) Read(p []byte) (int, error) {
	if err := in.op.ctx.Err(); err != nil {
		return 0, err
	}
	in.op.quiet.Store(math.MinInt64)
	defer in.op.progress()
	return in.from.Read(p)
}
