package pages

import "hash/crc32"

// copyCheck proves that a copy has the same bytes as the check of some pages has seen. These are the pages that a sweep
// checks outside its pieces: tables, branches, the freelist, and leaves that are too large for a piece. Keeping them
// until their turn would need memory in proportion to the file.
//
// The copyCheck sums these pages three times: before their check, in the pieces of the copy, and after all checks. If
// the sums are equal, the pages have not changed during their checks, and the copy has them. The last sum is needed
// because a change can vanish again, when the system drops a page from a faulty memory and reads it from the disk.
type copyCheck struct {
	pages  Set
	before uint64
	copied uint64
}

// fingerprint returns the part of page id, without its overflow, in a sum of a copyCheck.
func fingerprint(id uint64, p []byte) uint64 {
	return uint64(crc32.Update(uint32(id), crc32.IEEETable, p))
}

// note records n pages from first on, before their check. It does nothing if w is nil. It needs a fault trap.
func (w *copyCheck) note(f *File, first, n uint64) error {
	if w == nil {
		return nil
	}
	for id := first; id < first+n && f.contains(id); id++ {
		p, err := f.read(id*f.pageSize, f.pageSize)
		if err != nil {
			return err
		}
		w.pages.add(id)
		w.before += fingerprint(id, p)
	}
	return nil
}

// copying records the noted pages in a piece of the copy.
func (w *copyCheck) copying(p piece, pageSize uint64) {
	for id := w.pages.Next(p.first, p.end); id < p.end; id = w.pages.Next(id+1, p.end) {
		w.copied += fingerprint(id, p.data[(id-p.first)*pageSize:][:pageSize])
	}
}

// noted is like File.page, but first notes the page for the copyCheck. It needs a fault trap.
func (w *Walk) noted(id uint64) (page, error) {
	if err := w.copyCheck.note(&w.File, id, 1); err != nil {
		return nil, err
	}
	p, err := w.page(id, nil)
	if err != nil {
		return nil, err
	}
	return p, w.copyCheck.note(&w.File, id+1, uint64(len(p))/w.pageSize-1)
}

// confirmCopy takes the last sum of the copyCheck, and returns damage unless all three are equal.
func (s *Sweep) confirmCopy() error {
	w := s.copyCheck
	return TrapFaults(func() error {
		var after uint64
		for id := w.pages.Next(0, s.End); id < s.End; id = w.pages.Next(id+1, s.End) {
			p, err := s.read(id*s.pageSize, s.pageSize)
			if err == nil {
				err = s.advance(len(p))
			}
			if err != nil {
				return err
			}
			after += fingerprint(id, p)
		}
		if w.copied != w.before || after != w.before {
			return damaged("a page has changed while it was copied")
		}
		return nil
	})
}
