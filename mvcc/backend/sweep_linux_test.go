package backend

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc/pages"
)

// evict removes the file of b from the page cache. b may be closed.
func evict(t *testing.T, b *Backend) *os.File {
	if db, tx, err := b.beginRead(); err == nil {
		pages.EmptyMap(db.DB, tx.Size())
		db.end(tx)
	}
	f, err := os.Open(b.Path())
	must.OK(t, err)
	t.Cleanup(func() { _ = f.Close() })
	must.OK(t, f.Sync())
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil || cached(t, f) > 0.01 {
		t.Skip("the system keeps the file in memory")
	}
	return f
}

// With a cold cache, nothing that reads all rows waits for the disk at each page.
func TestColdSweepsTakeFewFaults(t *testing.T) {
	rng := newRand(t)
	b, _ := scattered(t, rng, freelistFrom, mixed(rng))
	_, used := b.Size()
	cold := func(name string, work func() error) {
		evict(t, b)
		var before, after unix.Rusage
		must.OK(t, errors.Join(unix.Getrusage(unix.RUSAGE_SELF, &before), work(), unix.Getrusage(unix.RUSAGE_SELF, &after)))
		if faults, pages := int64(after.Majflt-before.Majflt), used/int64(os.Getpagesize()); faults > pages/8 {
			t.Errorf("%s has waited for %d of %d pages", name, faults, pages)
		}
	}
	cold("Verify", func() error { return verified(t, b) })
	cold("Hash", func() error { _, err := b.Hash(t.Context()); return err })
	cold("WriteTo", func() error {
		s, err := b.Snapshot()
		must.OK(t, err)
		s.VerifyOnWrite(t.Context(), Sweep{}, refuse)
		_, err = s.WriteTo(io.Discard)
		return errors.Join(err, s.Close())
	})
	must.OK(t, b.Close())
	cold("Open by another member", func() error { return open(t, b.Path(), Options{NoSync: true, Member: 2}).Close() })
}

// That also holds for a leaf that is larger than a piece may be.
func TestColdLargeLeafTakesFewFaults(t *testing.T) {
	b := open(t, newPath(t), Options{NoSync: true})
	row := make([]byte, 17*pages.PieceSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(row) // a file system cannot compress it
	b.AppendRow(rev(2), false, row)
	must.OK(t, advance(b))
	evict(t, b)
	var before, after unix.Rusage
	must.OK(t, unix.Getrusage(unix.RUSAGE_SELF, &before))
	must.OK(t, errors.Join(verified(t, b), unix.Getrusage(unix.RUSAGE_SELF, &after)))
	if faults, pages := int(after.Majflt-before.Majflt), len(row)/os.Getpagesize(); faults > pages/8 {
		t.Errorf("Verify has waited for %d of %d pages", faults, pages)
	}
}

// To save the index, only the headers of the changed leaves are read.
func TestColdSaveReadsLittle(t *testing.T) {
	const size = 16 << 20
	b, _ := scattered(t, newRand(t), size, func() int { return 10_000 })
	evict(t, b)
	var before, after unix.Rusage
	must.OK(t, unix.Getrusage(unix.RUSAGE_SELF, &before))
	saveIndex(t, b, "index")
	must.OK(t, unix.Getrusage(unix.RUSAGE_SELF, &after))
	if after.Inblock == before.Inblock || os.Getpagesize() > block {
		t.Skip("the system does not count what is read, or reads large pages")
	}
	if read := int(after.Inblock-before.Inblock) * 512; read > size/2 {
		t.Errorf("%d bytes were read for %d bytes of rows", read, size)
	}
}

// The small buckets can be read without the rows, and are checked.
func TestOpenTablesOnly(t *testing.T) {
	rng := newRand(t)
	b, _ := scattered(t, rng, 4<<20, mixed(rng))
	want, lease := b.Position(), int64(b.state.Load().file.tx.Bucket([]byte(BucketLease.String())).Root())
	must.OK(t, b.Close())
	f := evict(t, b)
	o := Options{ReadOnly: true, TablesOnly: true}
	c := open(t, b.Path(), o)
	if _, ok := c.Get(BucketLease, []byte("00000299")); !ok || c.Position().Index != want.Index || cached(t, f) > 0.1 {
		t.Errorf("position %+v, lease found: %t; %.0f %% of the file was read", c.Position(), ok, 100*cached(t, f))
	}
	w, err := os.OpenFile(b.Path(), os.O_WRONLY, 0)
	must.OK(t, err)
	_, err = w.WriteAt(make([]byte, 8), lease*newPageSize)
	must.OK(t, errors.Join(err, w.Close()))
	_, err = Open(b.Path(), o)
	must.OK(t, named(err, b.Path()))
}

// After a fetch, a reader of some rows hardly waits for the disk.
func TestFetchedRowsTakeFewFaults(t *testing.T) {
	b, ids := scattered(t, newRand(t), 16<<20, func() int { return 10_000 })
	rows := []Revision{{}, {Main: 1 << 60}} // not in the file
	for i := 0; i < len(ids); i += 5 {
		rows = append(rows, ids[i].Revision)
	}
	evict(t, b)
	v := b.View()
	defer v.Release()
	v.Fetch(rows)
	var before, after unix.Rusage
	must.OK(t, unix.Getrusage(unix.RUSAGE_SELF, &before))
	read := 0
	for _, id := range rows[2:] {
		row, _ := v.Row(id)
		read += len(bytes.Clone(row))
	}
	must.OK(t, unix.Getrusage(unix.RUSAGE_SELF, &after))
	if faults, pages := int(after.Majflt-before.Majflt), read/os.Getpagesize(); pages == 0 || faults > pages/8 {
		t.Errorf("the reader has waited for %d of %d pages", faults, pages)
	}
}

// Saving the index does not read the leaves again that a start or a defragmentation has just handled.
func TestSaveReadsFewLeaves(t *testing.T) {
	testenv.SkipLong(t)
	if os.Getpagesize() != block {
		t.Skip("the sizes are made for pages of 4 KiB")
	}
	b := open(t, newPath(t), quick())
	var gaps []RowID
	for main := range int64(2000) {
		if b.AppendRow(rev(main+2), false, make([]byte, 10_000)); main%4 < 2 {
			gaps = append(gaps, RowID{Revision: rev(main + 2)})
		}
	}
	save := func(after string) {
		f := evict(t, b)
		if saveIndex(t, b, "index"); cached(t, f) > 0.05 {
			t.Errorf("after %s, %.0f %% of the file was read", after, 100*cached(t, f))
		}
	}
	must.OK(t, advance(b))
	b.DeleteRows(checked(gaps))
	must.OK(t, errors.Join(advance(b), b.Close()))
	b = open(t, b.Path(), quick())
	save("a start")

	for main := range int64(6000) { // the free pages of the last step must not matter
		b.AppendRow(rev(main+3000), false, make([]byte, 10_000))
	}
	must.OK(t, errors.Join(advance(b), b.Defragment(t.Context(), Sweep{})))
	save("a defragmentation")
	must.OK(t, b.Close())
	sameFreePages(t, open(t, b.Path(), quick()))
}
