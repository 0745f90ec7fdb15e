package pages

import (
	"context"
	"io"

	"go.etcd.io/bbolt"
)

// WriteFreelist writes the free pages of a surveyed or swept file to f, as a commit of bbolt would. Without a
// freelist in the file, bbolt reads all leaves to find them.
//
// Each page that w has not recorded becomes free. So the survey or sweep must have ended without an error, and without
// SkipTables, Until or SizesOnly. Only a survey can replace a freelist, because a sweep records its entries as used.
//
// The list goes to free pages, or after the last page. Then the older meta page is replaced. So
// the file has the same contents after an error or a crash. sync makes the earlier writes durable.
func (w *Walk) WriteFreelist(f io.WriterAt, sync func() error) error {
	var list, meta page
	if err := TrapFaults(func() error { list, meta = w.freelistCommit(); return nil }); err != nil {
		return err
	}
	for _, p := range []page{list, meta} {
		// The first sync is for a killed process, which may have left the newer meta page in memory only. The older
		// one refers to pages that are free.
		if err := sync(); err != nil {
			return err
		}
		if _, err := f.WriteAt(p, int64(p.id()*w.pageSize)); err != nil {
			return err
		}
	}
	return sync()
}

// freelistCommit returns the pages that WriteFreelist writes.
func (w *Walk) freelistCommit() (list, meta page) {
	var old, oldSpan uint64 // the previous list is free as soon as the new one counts
	if w.HasFreelist() {
		old = w.meta.freelist()
		oldSpan = w.peek(old).span()
	}
	count := oldSpan
	for id := First; id < w.End; id++ {
		if !w.used.has(id) {
			count++
		}
	}
	span := freelistSpan(count, w.pageSize)
	at := w.freeRun(span)
	list = newPage(at, kindFreelist, span, w.pageSize)
	for id := First; id < w.End; id++ {
		if (!w.used.has(id) || id >= old && id < old+oldSpan) && (id < at || id >= at+span) {
			list.addFree(id)
		}
	}
	return list, w.meta.next(at, max(w.End, at+span))
}

// freeRun returns the first of n free pages in a row. They may extend beyond the pages in use.
func (w *Walk) freeRun(n uint64) uint64 {
	at := First
	for id := at; id < w.End && id-at < n; id++ {
		if w.used.has(id) {
			at = id + 1
		}
	}
	return at
}

// Used checks all pages of tx, which must read the last commit of the file from. It returns the pages in use, and the
// first page after them. It does not use a survey, because a wrong result destroys data. It needs a fault trap.
func Used(tx *bbolt.Tx, from io.ReaderAt) (used Set, end uint64, err error) {
	f, err := Open(from, tx.Size(), mapOf(tx.DB(), tx.Size()))
	if err != nil {
		return nil, 0, err
	}
	if f.meta.txid() != uint64(tx.ID()) {
		return nil, 0, damaged("the meta page of its last commit is not valid")
	}
	s := NewSweep(context.Background(), OfTx(tx, from), Hooks{})
	if err = s.Run(); err == nil && f.HasFreelist() {
		err = TrapFaults(func() error { _, err := s.reach(f.meta.freelist()); return err })
	}
	return s.used, s.End, err
}
