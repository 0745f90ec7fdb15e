package pages

import (
	"bytes"
	"context"
	"hash/fnv"
	"io"

	"go.etcd.io/bbolt"
)

// WriteFreelist writes the free pages of a surveyed or swept file to f, as a commit of bbolt would. Without a
// freelist in the file, bbolt reads all leaves to find them.
//
// The list goes to free pages, or after the last page. Then the older meta page is replaced. So
// the file has the same contents after an error or a crash.
func (w *Walk) WriteFreelist(f io.WriterAt, sync func() error) error {
	return guard(func() error { return w.writeFreelist(f, sync) })
}

func (w *Walk) writeFreelist(f io.WriterAt, sync func() error) error {
	free := uint64(0)
	for id := uint64(2); id < w.End; id++ {
		if !w.used.has(id) {
			free++
		}
	}
	var old, oldPages uint64 // the previous list is free as soon as the new one counts
	if old = native.Uint64(w.meta[32:]); old != noFreelist {
		oldPages = 1 + uint64(native.Uint32(w.data[old*w.pageSize+12:]))
	}
	pages := (pageHeader+8*(1+free+oldPages))/w.pageSize + 1
	at := w.freeRun(pages)
	list := make([]byte, pageHeader+8, pages*w.pageSize)
	for id := uint64(2); id < w.End; id++ {
		if (!w.used.has(id) || id >= old && id-old < oldPages) && (id < at || id >= at+pages) {
			list = native.AppendUint64(list, id)
		}
	}
	native.PutUint64(list, at)
	native.PutUint16(list[8:], kindFreelist)
	native.PutUint16(list[10:], maxFreeInCount) // the count is the first element
	native.PutUint32(list[12:], uint32(pages-1))
	native.PutUint64(list[pageHeader:], uint64(len(list)-pageHeader)/8-1)

	record := bytes.Clone(w.meta)
	txid := native.Uint64(record[48:]) + 1
	native.PutUint64(record[32:], at)
	native.PutUint64(record[40:], max(w.End, at+pages))
	native.PutUint64(record[48:], txid)
	sum := fnv.New64a()
	sum.Write(record[:metaSize-8])
	native.PutUint64(record[metaSize-8:], sum.Sum64())
	meta := make([]byte, w.pageSize)
	native.PutUint64(meta, txid%2)
	native.PutUint16(meta[8:], kindMeta)
	copy(meta[pageHeader:], record)

	// A killed process may have left the newer meta page in memory only. The older one refers to
	// pages that are free now.
	if err := sync(); err != nil {
		return err
	}
	if _, err := f.WriteAt(list[:cap(list)], int64(at*w.pageSize)); err != nil {
		return err
	}
	if err := sync(); err != nil {
		return err
	}
	if _, err := f.WriteAt(meta, int64(txid%2*w.pageSize)); err != nil {
		return err
	}
	return sync()
}

// freeRun returns the first of n free pages in a row. They may extend beyond the pages in use.
func (w *Walk) freeRun(n uint64) uint64 {
	at := uint64(2)
	for id := at; id < w.End && id-at < n; id++ {
		if w.used.has(id) {
			at = id + 1
		}
	}
	return at
}

// Used checks all pages of tx, which must read the last commit of the file from. It returns the pages in use, and the
// first page after them. It does not use a survey, because a wrong result destroys data.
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
		err = guard(func() error { _, err := s.reach(f.meta.freelist()); return err })
	}
	return s.used, s.End, err
}
