package backend

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	_ "unsafe" // for go:linkname

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/internal/test/must"
)

// systemPageSize is what bbolt takes for the page size of the system.
//
//go:linkname systemPageSize go.etcd.io/bbolt/internal/common.DefaultPageSize
var systemPageSize int

func TestNewFileOnSystemWithLargePages(t *testing.T) {
	if systemPageSize != os.Getpagesize() {
		t.Fatal("bbolt keeps the page size of the system in another variable")
	}
	defer func() { systemPageSize = os.Getpagesize() }()
	systemPageSize = 64 << 10
	if size := open(t, newPath(t), quick()).db.Load().pageSize; size != 4<<10 {
		t.Errorf("a new file has pages of %d bytes", size)
	}
}

// On arm64, etcd and earlier releases write files with larger pages. A snapshot can bring them to any member.
func TestFilesWithLargePages(t *testing.T) {
	hashes := map[uint32]bool{}
	for _, size := range []int{newPageSize, 16 << 10, 64 << 10} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			var free atomic.Int64
			free.Store(1 << 40)
			path, o := newPath(t), tight(t, &free)
			must.OK(t, must.Get(bbolt.Open(path, 0o600, &bbolt.Options{PageSize: size, NoSync: true}))(t).Close())
			b := open(t, path, o)
			want := fillWithGaps(t, b)
			saveIndex(t, b, "index")
			must.OK(t, b.Close())

			if b = open(t, path, o); b.Checked() || b.db.Load().pageSize != size {
				t.Fatalf("all leaves were read: %t; the page size is %d", b.Checked(), b.db.Load().pageSize)
			}
			free.Store(0)
			must.OK(t, b.Trim(t.Context()))
			if total, used := b.Size(); b.Holes() <= (total-used)/2 {
				t.Errorf("%d of %d free bytes are holes", b.Holes(), total-used)
			}
			free.Store(1 << 40)
			expect(t, contents(t, b.View()), want...)
			hashes[must.Get(b.Hash(t.Context()))(t)] = true

			received := newPath(t)
			must.OK(t, os.WriteFile(received, must.Get(written(t, b, Sweep{}, refuse))(t), 0o600))
			other := open(t, received, o)
			if must.OK(t, other.Defragment(t.Context(), Sweep{})); other.db.Load().pageSize != newPageSize {
				t.Errorf("the page size is %d after a defragmentation", other.db.Load().pageSize)
			}
			expect(t, contents(t, other.View()), want...)
			must.OK(t, verified(t, other))

			flip(t, path, "<150>", newRand(t))
			if err := verified(t, b); !errors.Is(err, ErrChanged) {
				t.Errorf("the check of a changed row returns %v", err)
			}
		})
	}
	if len(hashes) > 1 {
		t.Errorf("the hash depends on the page size: %v", hashes)
	}
}

// fillWithGaps writes rows of up to 100 kB, removes every second hundred, and returns the contents.
func fillWithGaps(t *testing.T, b *Backend) (rest []string) {
	var gone []RowID
	for main := int64(2); main < 600; main++ {
		row := fmt.Appendf(nil, "<%d>%*s", main, int(100_000/(1+main%100)), "")
		if b.AppendRow(rev(main), false, row); main/100%2 == 0 {
			gone = append(gone, RowID{Revision: rev(main)})
		} else {
			rest = append(rest, fmt.Sprintf("%d.0=%s", main, row))
		}
	}
	must.OK(t, advance(b))
	b.DeleteRows(checked(gone))
	must.OK(t, advance(b))
	return rest
}
