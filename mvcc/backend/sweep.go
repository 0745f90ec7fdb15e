package backend

import (
	"context"
	"io"

	"github.com/coordd/coordd/mvcc/pages"
	"github.com/coordd/coordd/pkg/pace"
)

// Sweep contains the hooks of a sweep, see the package comment. Each may be nil. They are called on
// the goroutine that has started the sweep.
type Sweep struct {
	// Pace is called with the number of bytes that were handled since its last call: from 128 KiB to
	// about 1 MiB, or one large leaf. It may wait. Its error ends the sweep, and is the result.
	Pace func(n int) error
	// Progress is called as often, and at the end, with the offset that was reached and the size of
	// the data.
	Progress func(done, size int64)
	// To receives the file from its beginning, each piece after its check. It never receives the last
	// piece. The caller copies the rest if it accepts the result. Nothing checks that second
	// read, so an image is better written with [Snapshot.VerifyOnWrite].
	To io.Writer
}

// paused returns hooks that pause for the job in ctx, if there is one.
func paused(ctx context.Context) Sweep {
	return Sweep{Pace: func(int) error { return pace.Yield(ctx) }}
}

// newSweep returns a sweep of the pages of a read transaction.
func newSweep(ctx context.Context, file pages.File, hooks Sweep) *pages.Sweep {
	return pages.NewSweep(ctx, file, pages.Hooks(hooks))
}
