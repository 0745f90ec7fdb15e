package mvcc

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/fieldnum"
	"github.com/coordd/coordd/internal/disk/pace"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/schedule"
)

// Extent selects versions of keys: the one that each key had at the compacted revision, and the later ones up to Revision.
type Extent struct {
	Compacted, Revision int64
	// Ranges has the key and the end of each interval that matters, as for [Store.Range].
	Ranges [][2][]byte
}

// EachVersion calls visit for the versions of an extent, in no order, and may also call it for those of keys outside
// of its ranges. The result does not depend on how many rows a compaction has removed so far. It sweeps the file,
// unless the ranges have no versions.
//
// Errors: errs.ErrFutureRev if the extent is not published yet, errs.ErrCompacted if there is a later compaction,
// errs.ErrStopped after Close, that of ctx, and [Damage]. Any goroutine; visit must not read from the store.
func (s *Store) EachVersion(ctx context.Context, x Extent, visit func(key []byte, valueBytes int)) error {
	st, v, err := s.pin()
	if err != nil {
		return err
	}
	defer v.Release()
	switch {
	case st.rev < x.Revision || st.compacted < x.Compacted:
		return errs.ErrFutureRev
	case st.compacted > x.Compacted:
		return errs.ErrCompacted
	case !slices.ContainsFunc(x.Ranges, func(r [2][]byte) bool { return st.index.Touched(r[0], r[1]) }):
		return nil
	}
	err = v.VisitRows(ctx, func(id backend.RowID, row []byte) error {
		h, err := readHead(row)
		if err != nil {
			return badRow(id, err)
		}
		counts := id.Main <= x.Revision
		if id.Main <= x.Compacted {
			e := st.index.Get(h.key)
			if counts = e != nil; counts {
				rev, live := e.At(x.Compacted)
				counts = live && rev == id.Revision
			}
		}
		if counts {
			visit(h.key, ValueBytes(row))
		}
		return nil
	})
	if err != nil {
		return cmp.Or(context.Cause(ctx), s.damaged(err))
	}
	return nil
}

// ValueBytes returns the length of the value in a row, without reading the value. It is 0 for a malformed row.
func ValueBytes(row []byte) int {
	for len(row) > 0 {
		num, typ, tag := protowire.ConsumeTag(row)
		if num == fieldnum.KeyValueValue && typ == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(row[tag:])
			return len(value)
		}
		n := protowire.ConsumeFieldValue(num, typ, row[max(tag, 0):])
		if tag < 0 || n < 0 {
			break
		}
		row = row[tag+n:]
	}
	return 0
}

// Versions is EachVersion with pauses, which may be nil.
//
// Deprecated: Use [Store.EachVersion] and [backend.Backend.Background].
func (s *Store) Versions(
	ctx context.Context,
	x Extent,
	pauses *schedule.Pauses,
	visit func(key []byte, valueBytes int),
) error {
	if pauses != nil {
		ctx = pace.With(ctx, pauses.Check)
	}
	return s.EachVersion(ctx, x, visit)
}
