package backend

import (
	"cmp"
	"context"
	"time"

	"github.com/coordd/coordd/internal/disk/pace"
	"github.com/coordd/coordd/pkg/schedule"
)

// pausing returns a context whose sweeps make pauses, unless that is nil.
//
// Deprecated: It serves only the methods in this file.
func pausing(ctx context.Context, pauses *schedule.Pauses) context.Context {
	if pauses == nil {
		return ctx
	}
	return pace.With(ctx, pauses.Check)
}

// Check is CheckLeaves with pauses, which may be nil.
//
// Deprecated: Use [Backend.CheckLeaves] and [Backend.Background].
func (b *Backend) Check(ctx context.Context, pauses *schedule.Pauses) error {
	return b.CheckLeaves(pausing(ctx, pauses))
}

// Verify is VerifyWith with pauses, which may be nil.
//
// Deprecated: Use [Snapshot.VerifyWith].
func (s *Snapshot) Verify(ctx context.Context, pauses *schedule.Pauses) error {
	return s.VerifyWith(ctx, paused(pausing(ctx, pauses)))
}

// EachRow is VisitRows with pauses, which may be nil.
//
// Deprecated: Use [View.VisitRows] and [Backend.Background].
func (v *View) EachRow(ctx context.Context, pauses *schedule.Pauses, visit func(id RowID, row []byte) error) error {
	return v.VisitRows(pausing(ctx, pauses), visit)
}

// Checksum is SumRows with pauses, which may be nil.
//
// Deprecated: Use [View.SumRows] and [Backend.Background].
func (v *View) Checksum(ctx context.Context, crc uint32, last Revision, pauses *schedule.Pauses,
	counts func(id RowID, row []byte) (bool, error),
) (uint32, error) {
	return v.SumRows(pausing(ctx, pauses), crc, last, counts)
}

// Removing returns the number of rows that the next commit removes.
//
// Deprecated: Use [Backend.Removals].
func (b *Backend) Removing() int { return b.Removals().Queued }

// Removable estimates how many more rows the next commit can remove without holding up the one after it.
// [Backend.CommitIfDue] ignores this limit, so call [Backend.Commit] when it is reached.
//
// Deprecated: Use [Backend.Removals].
func (b *Backend) Removable() int {
	r := b.Removals()
	if r.CopyBehind {
		return 0
	}
	return cmp.Or(2*r.Last.Rows/max(r.Last.Commits, 1), b.o.Limits.FirstRows) - r.Queued
}

// TakeRemovalTime returns the duration of the commits that have removed rows, and have ended since the last call.
//
// Deprecated: Use [Backend.Removals].
func (b *Backend) TakeRemovalTime() time.Duration {
	total := b.removed.Load().TotalTime
	return total - time.Duration(b.takenTime.Swap(int64(total)))
}

// Copying returns the size of the copy of the running defragmentation, or 0.
//
// Deprecated: Use [Backend.Removals].
func (b *Backend) Copying() int64 { return b.defrag.copied.Load() }
