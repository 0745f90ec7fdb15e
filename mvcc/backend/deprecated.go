package backend

import (
	"context"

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
