package backend

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/pace"
)

// tight returns options for a disk with the given free space. It skips the test if the file system has no holes.
func tight(t *testing.T, free *atomic.Int64) Options {
	f, err := os.Create(filepath.Join(t.TempDir(), "probe"))
	must.OK(t, err)
	if err := errors.Join(punchHole(f, 0, 1), f.Close()); err != nil {
		t.Skipf("the file system has no holes: %v", err)
	}
	o := quick()
	o.FreeSpace = func(string) (int64, error) { return free.Load(), nil }
	return o
}

// A trim returns the free pages, but not on a disk with space, and not while a reader needs them.
func TestTrim(t *testing.T) {
	var free atomic.Int64
	free.Store(pace.AmpleSpace)
	b := open(t, newPath(t), tight(t, &free))
	var gone []RowID
	for main := int64(1); main <= 200; main++ {
		if b.AppendRow(rev(main), false, bytes.Repeat([]byte{byte(main)}, 20_000)); main/10%2 == 0 {
			gone = append(gone, RowID{Revision: rev(main)})
		}
	}
	must.OK(t, advance(b))
	all, reader := contents(t, b.View()), b.View()
	b.DeleteRows(checked(gone))
	must.OK(t, advance(b))
	want := contents(t, b.View())

	free.Store(0)
	must.OK(t, b.Trim(t.Context()))
	expect(t, contents(t, reader), all...)
	free.Store(pace.AmpleSpace)
	if must.OK(t, b.Trim(t.Context())); b.Holes() > 0 {
		t.Errorf("%d bytes of holes on a disk with space", b.Holes())
	}
	free.Store(0)
	must.OK(t, advance(b)) // trims by itself
	if total, used := b.Size(); b.Holes() < (total-used)*9/10 {
		t.Errorf("%d of %d free bytes are holes", b.Holes(), total-used)
	}
	expect(t, contents(t, b.View()), want...)
}

// After any history, trims keep all rows and the freelist, also while leaves are unchecked.
func TestTrimKeepsPagesInUse(t *testing.T) {
	testenv.SkipLong(t)
	var free atomic.Int64
	o := tight(t, &free)
	rapid.Check(t, func(r *rapid.T) {
		path := newPath(t)
		free.Store(1 << 40)
		b := open(t, path, o)
		defer func() { _ = b.Close() }()
		trim := func() {
			free.Store(0)
			must.OK(r, b.Trim(t.Context()))
			free.Store(1 << 40)
		}

		// Each history begins with a hole.
		var ids []RowID
		for main := int64(1); main <= 10; main++ {
			ids = append(ids, RowID{Revision: rev(main)})
			b.AppendRow(rev(main), false, make([]byte, 40_000))
		}
		must.OK(r, advance(b))
		b.DeleteRows(checked(ids[:8]))
		must.OK(r, advance(b), advance(b))
		if trim(); b.Holes() == 0 {
			r.Fatal("the trim has made no hole")
		}
		for range rapid.IntRange(3, 12).Draw(r, "steps") {
			switch rapid.IntRange(0, 3).Draw(r, "step") {
			case 0, 1:
				size := rapid.SampledFrom([]int{900, 3000, 40_000}).Draw(r, "size")
				for range 200_000 / size {
					ids = append(ids, RowID{Revision: rev(int64(len(ids) + 1))})
					b.AppendRow(rev(int64(len(ids))), false, bytes.Repeat([]byte{'a' + byte(len(ids)%26)}, size))
				}
			case 2:
				every := rapid.IntRange(1, 4).Draw(r, "every")
				for i := rapid.IntRange(0, len(ids)).Draw(r, "from"); i < len(ids)-1; i += every {
					b.DeleteRows(checked(ids[i : i+1]))
				}
			case 3:
				must.OK(r, b.CheckLeaves(t.Context()))
				saveIndex(r, b, "index")
				must.OK(r, b.Close())
				b = open(t, path, o)
			}
			must.OK(r, advance(b))
			if rapid.Bool().Draw(r, "trim") {
				trim()
			}
		}
		must.OK(r, advance(b))
		s, err := b.Snapshot()
		must.OK(r, err)
		must.OK(r, errors.Join(s.Verify(t.Context(), Sweep{}), s.Close(), b.Close())) // compares the rows with their checksum
		b = open(t, path, Options{NoSync: true})
	})
}

// A sweep of earlier pages ends within the timeout of a trim only if it makes no pauses.
func TestTrimHurriesReaders(t *testing.T) {
	var free atomic.Int64
	free.Store(pace.AmpleSpace)
	path, o := newPath(t), tight(t, &free)
	synctest.Test(t, func(t *testing.T) {
		b := open(t, path, o)
		var gone []RowID
		for main := int64(1); main <= 100; main++ {
			b.AppendRow(rev(main), false, make([]byte, 20_000))
			gone = append(gone, RowID{Revision: rev(main)})
		}
		must.OK(t, advance(b))
		reader := b.View()
		b.DeleteRows(checked(gone[1:]))
		must.OK(t, advance(b))
		go func() {
			defer reader.Release()
			ctx := b.Background(t.Context())
			for range trimTimeout / 2 / time.Millisecond {
				<-time.After(time.Millisecond)
				_ = pace.Yield(ctx)
			}
		}()
		free.Store(0)
		if must.OK(t, b.Trim(t.Context())); b.Holes() == 0 {
			t.Error("the trim has given up")
		}
	})
}
