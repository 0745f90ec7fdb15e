package backend

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/pages"
)

var defragMB = flag.Int("defrag-mb", 800, "size of the rows for BenchmarkDefragment, in MB")

// scatter appends rows of a size, and then replaces some rows of each leaf, in random order. It returns the last
// revision.
func scatter(t testing.TB, b *Backend, total, size int) (last int64) {
	rng, row, pending := rand.New(rand.NewPCG(4, 4)), make([]byte, size), 0
	_, _ = rand.NewChaCha8([32]byte{}).Read(row)
	var removed []RowID
	commit := func() {
		slices.SortFunc(removed, func(a, b RowID) int { return a.Compare(b.Revision) }) // as a compaction does
		b.DeleteRows(checked(removed))
		removed, pending = nil, 0
		must.OK(t, b.Commit(Position{Index: uint64(last)}, true))
	}
	add := func() {
		last++
		b.AppendRow(rev(last), false, row)
		if pending += size; pending >= min(total/20, 4<<20) {
			commit()
		}
	}
	group := max(4, block/size)
	groups := total / size / group
	for range groups * group {
		add()
	}
	for _, g := range rng.Perm(groups) {
		for _, i := range rng.Perm(group)[:group/2] {
			removed = append(removed, RowID{Revision: rev(int64(g*group + i + 1))})
			add()
		}
	}
	commit()
	return last
}

// dropCache removes the file of b from the page cache.
func dropCache(t testing.TB, b *Backend) {
	db, tx, err := b.beginRead()
	must.OK(t, err)
	defer db.end(tx)
	pages.EmptyMap(db.DB, tx.Size())
	must.OK(t, errors.Join(db.file.Sync(), unix.Fadvise(int(db.file.Fd()), 0, 0, unix.FADV_DONTNEED)))
}

// BenchmarkDefragment compares a defragmentation with cp and sync, both with a cold page cache. A commit is written
// every 20 ms meanwhile. It reports the medians of three rounds. Run it with -benchtime 1x.
func BenchmarkDefragment(t *testing.B) {
	for _, size := range []int{500, 10_000} {
		t.Run(fmt.Sprint("rows=", size), func(t *testing.B) {
			path := newPath(t)
			b := open(t, path, Options{NoSync: true})
			last := scatter(t, b, *defragMB*1e6, size)
			must.OK(t, b.Close())
			figures := map[string][]float64{}
			for range 3 {
				for unit, value := range defragmentCold(t, path, last, size) {
					figures[unit] = append(figures[unit], value)
				}
			}
			t.Log(figures)
			t.ReportMetric(0, "ns/op")
			for unit, values := range figures {
				t.ReportMetric(slices.Sorted(slices.Values(values))[1], unit)
			}
		})
	}
}

// defragmentCold measures one round, and leaves the file as it was. last is its last revision.
func defragmentCold(t *testing.B, path string, last int64, size int) map[string]float64 {
	b := open(t, path, Options{})
	dropCache(t, b)
	begin := time.Now()
	must.OK(t, exec.Command("sh", "-c", `cp --reflink=never "$0" "$0.cp" && sync "$0.cp"`, path).Run())
	copying := time.Since(begin)
	dropCache(t, b)
	total, _ := b.Size()
	runtime.GC()
	done := make(chan error)
	begin = time.Now()
	go func() { done <- b.Defragment(t.Context(), Sweep{}) }()
	var took, longest time.Duration
	var heap uint64
	for closed := (<-chan struct{})(nil); ; {
		select {
		case err := <-done:
			must.OK(t, err)
			took, closed = time.Since(begin), b.Replaced()
		case now := <-time.After(20 * time.Millisecond):
			last++
			b.AppendRow(rev(last), false, make([]byte, size))
			must.OK(t, b.Commit(Position{Index: uint64(last)}, true))
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			longest, heap = max(longest, time.Since(now)), max(heap, m.HeapInuse)
		case <-closed:
			must.OK(t, errors.Join(b.Close(), os.Rename(path+".cp", path)))
			return map[string]float64{
				"file-MB": float64(total) / 1e6, "s": took.Seconds(), "x-cp": took.Seconds() / copying.Seconds(),
				"heap-MB": float64(heap) / 1e6, "longest-commit-ms": float64(longest.Milliseconds()),
			}
		}
	}
}
