package backend

import (
	"bytes"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
)

// errSync marks a failed fsync. Nothing may continue after it: Linux reports a failed write only once, so
// the next fsync succeeds although the data are not on the disk.
var errSync = errors.New("the disk may not have stored the data")

// putFreelist writes the free pages of a surveyed or swept file to f, as a commit of bbolt would. Without a
// freelist in the file, bbolt reads all leaves to find them.
//
// The list goes to free pages, or after the last page. Then the older meta page is replaced. So
// the file has the same contents after an error or a crash.
func (c *checker) putFreelist(f *os.File, noSync bool) error {
	free := uint64(0)
	for id := uint64(2); id < c.unused; id++ {
		if !c.seen.has(id) {
			free++
		}
	}
	var old, oldPages uint64 // the previous list is free as soon as the new one counts
	if old = native.Uint64(c.record[32:]); old != noFreelist {
		oldPages = 1 + uint64(native.Uint32(c.data[old*c.pageSize+12:]))
	}
	pages := (pageHeader+8*(1+free+oldPages))/c.pageSize + 1
	at := c.freeRun(pages)
	list := make([]byte, pageHeader+8, pages*c.pageSize)
	for id := uint64(2); id < c.unused; id++ {
		if (!c.seen.has(id) || id >= old && id-old < oldPages) && (id < at || id >= at+pages) {
			list = native.AppendUint64(list, id)
		}
	}
	native.PutUint64(list, at)
	native.PutUint16(list[8:], flagFreelist)
	native.PutUint16(list[10:], maxFreeInCount) // the count is the first element
	native.PutUint32(list[12:], uint32(pages-1))
	native.PutUint64(list[pageHeader:], uint64(len(list)-pageHeader)/8-1)

	record := bytes.Clone(c.record)
	txid := native.Uint64(record[48:]) + 1
	native.PutUint64(record[32:], at)
	native.PutUint64(record[40:], max(c.unused, at+pages))
	native.PutUint64(record[48:], txid)
	sum := fnv.New64a()
	sum.Write(record[:metaSize-8])
	native.PutUint64(record[metaSize-8:], sum.Sum64())
	meta := make([]byte, c.pageSize)
	native.PutUint64(meta, txid%2)
	native.PutUint16(meta[8:], flagMeta)
	copy(meta[pageHeader:], record)

	// A killed process may have left the newer meta page in memory only. The older one refers to
	// pages that are free now.
	if err := syncFile(f, noSync); err != nil {
		return err
	}
	if _, err := f.WriteAt(list[:cap(list)], int64(at*c.pageSize)); err != nil {
		return err
	}
	if err := syncFile(f, noSync); err != nil {
		return err
	}
	if _, err := f.WriteAt(meta, int64(txid%2*c.pageSize)); err != nil {
		return err
	}
	return syncFile(f, noSync)
}

// freeRun returns the first of n free pages in a row. They may extend beyond the pages in use.
func (c *checker) freeRun(n uint64) uint64 {
	at := uint64(2)
	for id := at; id < c.unused && id-at < n; id++ {
		if c.seen.has(id) {
			at = id + 1
		}
	}
	return at
}

func syncFile(f *os.File, noSync bool) error {
	if noSync {
		return nil
	}
	if err := f.Sync(); err != nil {
		return fmt.Errorf("%w: %w", errSync, err)
	}
	return nil
}
