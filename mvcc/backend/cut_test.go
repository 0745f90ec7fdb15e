//go:build unix

package backend

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"runtime"
	"sync"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/internal/test/must"
)

// fileUse uses a backend with the rows of memberWithRows. It calls cut at the moment of the fault.
type fileUse func(t *testing.T, b *Backend, cut func()) error

// afterCut returns a use that begins after the fault.
func afterCut(use func(t *testing.T, b *Backend) error) fileUse {
	return func(t *testing.T, b *Backend, cut func()) error { cut(); return use(t, b) }
}

// ofView returns a use of a view that was taken before the fault.
func ofView(use func(t *testing.T, v *View) error) fileUse {
	return func(t *testing.T, b *Backend, cut func()) error {
		v := b.View()
		defer v.Release()
		cut()
		return use(t, &v)
	}
}

// ofImage returns a use of an image that was taken before the fault.
func ofImage(use func(t *testing.T, s *Snapshot) error) fileUse {
	return func(t *testing.T, b *Backend, cut func()) error {
		return withImage(b, func(s *Snapshot) error { cut(); return use(t, s) })
	}
}

// fileUses are all kinds of operations that read the file.
func fileUses() map[string]fileUse {
	end := EndOf(math.MaxInt64)
	write := func(_ *testing.T, b *Backend) error { b.AppendRow(rev(400), false, nil); return advance(b) }
	return map[string]fileUse{
		"row":      ofView(func(_ *testing.T, v *View) error { v.Row(rev(100)); return v.backend.Damage() }),
		"read row": ofView(func(_ *testing.T, v *View) error { _, err := v.ReadRow(rev(100), 1); return v.backend.Damaged(err) }),
		"scan": ofView(func(_ *testing.T, v *View) error {
			return scanRows(v, rev(0), end, func(RowID, []byte) bool { return true })
		}),
		"sweep": ofView(func(t *testing.T, v *View) error { return v.SweepRows(t.Context(), func(_, _ []byte) {}) }),
		"visit": ofView(func(t *testing.T, v *View) error {
			return v.VisitRows(t.Context(), func(RowID, []byte) error { return nil })
		}),
		"advice, then sum": ofView(func(t *testing.T, v *View) error {
			v.Bounds()
			v.Fetch([]Revision{rev(100)})
			v.fetchFrom([]byte{0}, end)
			_, err := v.SumRows(t.Context(), 0, end, func(RowID, []byte) (bool, error) { return true, nil })
			return err
		}),
		"table": afterCut(func(_ *testing.T, b *Backend) error {
			return b.ForEach(BucketMeta, func(_, _ []byte) error { return nil })
		}),
		"get":        afterCut(func(_ *testing.T, b *Backend) error { b.Get(BucketMeta, []byte(MetaTerm)); return b.Damage() }),
		"hash":       afterCut(func(t *testing.T, b *Backend) error { _, err := b.Hash(t.Context()); return err }),
		"snapshot":   afterCut(func(_ *testing.T, b *Backend) error { return withImage(b, func(*Snapshot) error { return nil }) }),
		"defragment": afterCut(func(t *testing.T, b *Backend) error { return b.Defragment(t.Context(), Sweep{}) }),
		"commit":     afterCut(write),
		"remove": afterCut(func(_ *testing.T, b *Backend) error {
			rows := []CheckedRow{{RowID: RowID{Revision: rev(10)}}, {RowID: RowID{Revision: rev(200)}}}
			b.removable(rows, 1)
			b.DeleteRows(rows)
			return advance(b)
		}),
		"save the index": afterCut(func(t *testing.T, b *Backend) error {
			_, err := b.WriteIndex(t.Context(), func(io.Writer) error { return nil })
			return err
		}),
		"trim, then commit": afterCut(func(t *testing.T, b *Backend) error {
			_ = b.trims.punchFreePages(b.db.Load()) // not each system has holes
			return write(t, b)
		}),
		"verify": ofImage(func(t *testing.T, s *Snapshot) error {
			if err := s.Verify(t.Context(), Sweep{}); !errors.Is(err, ErrChanged) {
				return err
			}
			return s.backend.Damage()
		}),
		"send": ofImage(func(_ *testing.T, s *Snapshot) error { _, err := s.WriteTo(io.Discard); return err }),
		"within a sweep": func(t *testing.T, b *Backend, cut func()) error {
			v := b.View()
			defer v.Release()
			return v.SweepRows(t.Context(), func(_, _ []byte) { cut() })
		},
		"within a defragmentation": func(t *testing.T, b *Backend, cut func()) error {
			c := must.Get(b.defrag.newCopy())(t)
			defer func() { must.OK(t, c.to.Close()) }()
			c.room = func(int64) error { cut(); return nil } // the step has taken rows of the file, and not written them yet
			must.Get(b.defrag.copyStep(c, math.MaxInt))(t)   // it has copies of these rows
			_, err := b.defrag.finishCopy(c)
			return b.Damaged(err)
		},
		"within a commit": func(_ *testing.T, b *Backend, cut func()) error {
			return b.Damaged(b.db.Load().update(func(tx *bbolt.Tx) error {
				defer cut()
				return tx.Bucket([]byte(BucketLease.String())).Put([]byte("k"), make([]byte, 1<<20))
			}))
		},
		"after a commit": func(_ *testing.T, b *Backend, cut func()) error {
			b.o.CommitBy = func(write func() error) error { defer cut(); return write() }
			return advance(b)
		},
	}
}

// Transactions that begin, commit or end at the moment of a fault do not wait for an abandoned file.
func TestNobodyWaitsForAbandonedFile(t *testing.T) {
	b := memberWithRows(t, Options{})
	db := b.db.Load()
	db.last.Store(nil)
	intact := must.Get(os.ReadFile(b.Path()))(t)
	writer := must.Get(db.beginTx(true))(t)
	image := must.Get(b.Snapshot())(t)
	var readers sync.WaitGroup
	for range 8 {
		readers.Go(func() {
			for db.view(func(*bbolt.Tx) error { return nil }) == nil {
				runtime.Gosched()
			}
		})
	}
	must.OK(t, os.Truncate(b.Path(), 0))
	readers.Wait()
	if err := db.finish(writer, func() error { return nil }); !errors.Is(err, errAbandoned) {
		t.Errorf("the commit ends with %v", err)
	}
	must.OK(t, image.Close(), image.Close(), b.Close())

	// The lock of the file is free.
	must.OK(t, os.WriteFile(b.Path(), intact, 0o600))
	must.OK(t, open(t, b.Path(), quick()).Damage())
}

// Each operation on a file that was cut reports damage. The process goes on, and the file can be closed.
func TestCutFile(t *testing.T) {
	for name, use := range fileUses() {
		for _, size := range []int64{0, 10, 2 * newPageSize} {
			// Without the check before each transaction, the file is as if it were cut directly after that check.
			for _, checked := range []bool{true, false} {
				t.Run(fmt.Sprintf("%s/%d bytes/checked %t", name, size, checked), func(t *testing.T) {
					if size > 0 && os.Getpagesize() > newPageSize {
						t.Skip("the first page of the system would remain readable")
					}
					b := memberWithRows(t, Options{CheckRow: quick().CheckRow, InitialMmap: 8 << 20})
					err := use(t, b, func() {
						if must.OK(t, os.Truncate(b.Path(), size)); !checked {
							b.db.Load().last.Store(nil)
						}
					})
					if !errors.As(err, new(*DamagedError)) || b.Damage() == nil {
						t.Errorf("got %v, and the backend has the damage %v", err, b.Damage())
					}
					must.OK(t, b.Close())
				})
			}
		}
	}
}

// Rows that a view has returned stay readable.
func TestRowsOutliveCut(t *testing.T) {
	b := memberWithRows(t, Options{})
	v := b.View()
	defer v.Release()
	row, _ := v.Row(rev(100))
	var scanned string
	must.OK(t, v.Scan(rev(100), rev(100), func(_ CheckedRow, row []byte) bool {
		must.OK(t, os.Truncate(b.Path(), 0))
		scanned = string(row)
		return false
	}))
	expect(t, []string{string(row[:6]), scanned[:6]}, "needle", "needle")
}

// The file is cut between its check and the reads of bbolt.
func TestCutDuringOpen(t *testing.T) {
	for _, readOnly := range []bool{false, true} {
		b := memberWithRows(t, Options{})
		must.OK(t, b.Close())
		o := Options{Member: 7, NoSync: true, ReadOnly: readOnly}
		o.Limits.FreelistFrom = 1
		o.Sweep.Progress = func(done, size int64) {
			if done == size {
				must.OK(t, os.Truncate(b.Path(), 2*newPageSize))
			}
		}
		for range 2 { // the first attempt must not keep the lock
			if _, err := Open(b.Path(), o); !errors.As(err, new(*DamagedError)) {
				t.Errorf("read only %t: %v", readOnly, err)
			}
		}
	}
}

// A defragmentation whose copy is cut fails, and has no other effect.
func TestCutCopy(t *testing.T) {
	for _, within := range []bool{false, true} {
		b := memberWithRows(t, Options{})
		c := must.Get(b.defrag.newCopy())(t)
		if c.room = func(int64) error { return os.Truncate(b.Path()+copySuffix, 0) }; !within {
			must.OK(t, c.room(0))
		}
		if _, err := b.defrag.copyStep(c, math.MaxInt); err == nil {
			t.Errorf("a step has succeeded; the copy was cut within it: %t", within)
		}
		must.OK(t, c.to.Close(), b.Damage(), advance(b))
	}
}
