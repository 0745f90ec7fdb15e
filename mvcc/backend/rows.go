package backend

import (
	"cmp"
	"context"
	"hash/crc32"
	"math"

	"github.com/coordd/coordd/mvcc/pages"
	"github.com/coordd/coordd/pkg/pace"
)

// SweepRows calls visit with the key and the bytes of each row of the view, in no order. Both are
// valid during the call only, and only on its goroutine. After an error, the caller must discard what it has visited:
// that the rows are damaged may show only at the end.
func (v *View) SweepRows(ctx context.Context, visit func(key, row []byte)) error {
	err := v.sweep(ctx, func(s *rowSweep) error {
		return s.run(func(key, row []byte) error { visit(key, row); return nil })
	})
	if err != nil {
		return err
	}
	var key RowKey
	v.scanTail(Revision{}, EndOf(math.MaxInt64), func(r CheckedRow, row []byte) bool {
		key = EncodeRowKey(r.RowID)
		visit(key.Bytes(), row)
		return true
	})
	return nil
}

// VisitRows is like SweepRows, but ends with the first error of visit.
func (v *View) VisitRows(ctx context.Context, visit func(id RowID, row []byte) error) error {
	err := v.sweep(ctx, func(s *rowSweep) error {
		return s.run(func(key, row []byte) error {
			id, err := ParseRowKey(key)
			if err != nil {
				return err
			}
			return visit(id, row)
		})
	})
	v.scanTail(Revision{}, EndOf(math.MaxInt64), func(r CheckedRow, row []byte) bool {
		if err == nil {
			err = visit(r.RowID, row)
		}
		return err == nil
	})
	return err
}

// SumRows continues the CRC-32 (Castagnoli) crc with the key and the bytes of each row up to the
// revision last, in the order of revisions. It leaves out the rows for which counts returns false.
// counts is called in no order, and its error is the result.
func (v *View) SumRows(ctx context.Context, crc uint32, last Revision,
	counts func(id RowID, row []byte) (bool, error),
) (uint32, error) {
	err := v.sweep(ctx, func(s *rowSweep) error {
		parts, err := checksumRows(s, func(key, row []byte) (bool, error) {
			id, err := ParseRowKey(key)
			if err != nil || id.Compare(last) > 0 {
				return false, err
			}
			return counts(id, row)
		})
		crc = parts.after(crc)
		return err
	})
	if err != nil {
		return 0, err
	}
	var key RowKey
	v.scanTail(Revision{}, last, func(r CheckedRow, row []byte) bool {
		var ok bool
		if ok, err = counts(r.RowID, row); ok {
			key = EncodeRowKey(r.RowID)
			crc = crc32.Update(crc32.Update(crc, castagnoli, key.Bytes()), castagnoli, row)
		}
		if err == nil {
			err = pace.Yield(ctx)
		}
		return err == nil
	})
	return crc, err
}

// rowSweep is a sweep that computes the sums of all that it visits.
type rowSweep struct {
	*pages.Sweep
	sums   sums
	failed error // the first error of a visitor
}

// visit sets the function that is called for each row, up to its first error. The sweep goes on after that, since
// damage may be the cause.
func (s *rowSweep) visit(f func(key, row []byte) error) {
	s.Values = true
	s.Entry = s.sums.addEntry
	s.Row = func(key, row []byte) error {
		if s.sums.add(BucketKey, key, row); s.failed == nil {
			s.failed = f(key, row)
		}
		return nil
	}
}

func (s *rowSweep) run(visit func(key, row []byte) error) error {
	s.visit(visit)
	return s.Run()
}

// sweep calls run with a sweep of the file, unless the view is closed. Then it compares the contents with their sum,
// unless the file is only read.
func (v *View) sweep(ctx context.Context, run func(s *rowSweep) error) error {
	if err := context.Cause(ctx); err != nil || v.file == nil {
		return err
	}
	b := v.backend
	if err := cmp.Or(v.file.err, b.Damage(), b.CheckLeaves(ctx)); err != nil {
		return err
	}
	pass := func(run func(s *rowSweep) error) error {
		s := &rowSweep{Sweep: pages.NewSweep(ctx, v.file.pages, paused(ctx))}
		err := run(s)
		if err == nil && !b.o.ReadOnly {
			err = s.sums.all.compare(v.file.sum)
		}
		return cmp.Or(err, s.failed)
	}
	err := pass(run)
	if !isDamage(err) || b.o.ReadOnly {
		return b.Damaged(err)
	}
	again := pass(func(s *rowSweep) error {
		return s.run(func(key, _ []byte) error { _, err := ParseRowKey(key); return err })
	})
	return cmp.Or(b.Damaged(again), failedOnce(err))
}

// crcParts are the CRC-32 and the lengths of consecutive byte strings. They can be computed in any order.
type crcParts []struct{ crc, size uint32 }

// zeros is only read.
var zeros [8 << 10]byte

// after continues crc with all parts. A CRC is linear: the effect of the earlier bytes on the result
// is the same as if the part consisted of zeros.
func (parts crcParts) after(crc uint32) uint32 {
	for _, p := range parts {
		crc = ^crc
		for n := p.size; n > 0; n -= min(n, uint32(len(zeros))) {
			crc = crc32.Update(crc, castagnoli, zeros[:min(n, uint32(len(zeros)))])
		}
		crc = ^crc ^ p.crc
	}
	return crc
}

// checksumRows runs s, and returns one part for each leaf, with the keys and the bytes of its rows.
// counts may be nil for all rows.
func checksumRows(s *rowSweep, counts func(key, row []byte) (bool, error)) (crcParts, error) {
	parts := make(crcParts, 1) // for rows that are inline
	s.visit(func(key, row []byte) (err error) {
		ok := true
		if counts != nil {
			ok, err = counts(key, row)
		}
		if ok {
			p := &parts[s.Ordinal]
			p.crc = crc32.Update(crc32.Update(p.crc, castagnoli, key), castagnoli, row)
			p.size += uint32(len(key) + len(row))
		}
		return err
	})
	if err := s.ListLeaves(); err != nil {
		return nil, err
	}
	if s.Count > 0 {
		parts = make(crcParts, s.Count)
	}
	return parts, s.ReadLeaves()
}
