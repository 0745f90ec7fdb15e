package mvcc_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
)

// saver is a subject that saves its index in steps. Anything may happen between them.
type saver struct {
	subject
	image *mvcc.IndexImage
	step  int
	old   []byte // an earlier data file
	then  model  // its contents
}

// save does the next step of saving the index.
func (x *saver) save(t *rapid.T) {
	switch x.step++; x.step {
	case 1:
		must.OK(t, x.b.CheckLeaves(t.Context()))
		if x.image = x.s.IndexToSave(1); x.image == nil {
			x.step = 0
		}
	case 2:
		must.OK(t, x.image.Write(t.Context()))
	case 3:
		x.image.Mark()
	case 4:
		x.commit(t)
	case 5:
		must.OK(t, x.b.InstallIndex())
		x.step = 0
	}
}

// crash restarts the store, perhaps with other files.
func (x *saver) crash(t *rapid.T) {
	x.s.Close()
	size, _ := x.b.Size()
	must.OK(t, x.b.Close())
	x.step = 0
	index, _ := os.ReadFile(x.path + ".index") // may not exist
	data, err := os.ReadFile(x.path)
	must.OK(t, err)
	data = data[:size] // the rest is room to grow
	switch fault := rapid.IntRange(0, 15).Draw(t, "fault"); {
	case fault == 5 && len(index) > 0:
		index[rapid.IntRange(0, len(index)-1).Draw(t, "at")] ^= 1 << rapid.IntRange(0, 7).Draw(t, "bit")
		must.OK(t, os.WriteFile(x.path+".index", index, 0o600))
	case fault == 6 && len(index) > 0:
		must.OK(t, os.Truncate(x.path+".index", int64(rapid.IntRange(0, len(index)-1).Draw(t, "length"))))
	case fault == 7 || fault == 8:
		x.old, x.then = data, x.committed
	case fault > 12 && x.old != nil: // the history continues differently from there
		data, x.committed = x.old, x.then
		must.OK(t, os.WriteFile(x.path, data, 0o600))
	}
	x.restart(t)

	must.OK(t, os.WriteFile(x.path+"-alone", data, 0o600))
	b, err := backend.Open(x.path+"-alone", backend.Options{NoSync: true, InitialMmap: 1 << 20})
	must.OK(t, err)
	defer func() { must.OK(t, b.Close()) }()
	alone, err := mvcc.Open(b, mvcc.Options{})
	must.OK(t, err)
	if got, want := everything(t, x.s), everything(t, alone); got != want {
		t.Fatalf("with the saved index:\n%s\nwithout it:\n%s", got, want)
	}
}

// restartWithIndex saves the index if that is due. Then a restart must use it.
func (x *saver) restartWithIndex(t *rapid.T) {
	for x.step != 0 {
		x.save(t)
	}
	if x.save(t); x.step == 0 {
		return
	}
	for x.step != 0 {
		x.save(t)
	}
	x.s.Close()
	if x.restart(t); !x.b.HasIndex() {
		t.Fatal("the start has not used the saved index")
	}
	x.check(t)
}

// everything returns the keys at all readable revisions, as the index and as the rows have them.
func everything(t rapid.TB, s *mvcc.Store) string {
	var all strings.Builder
	must.OK(t, s.Verify(func(key []byte, lease int64) { fmt.Fprintf(&all, "%q has lease %d\n", key, lease) }))
	for rev := max(s.CompactedRevision(), 1); rev <= s.Revision(); rev++ {
		for _, keysOnly := range []bool{false, true} {
			res, err := s.Range([]byte{0}, []byte{0}, mvcc.RangeOptions{Rev: rev, KeysOnly: keysOnly}, func(row []byte) error {
				fmt.Fprintf(&all, "%x ", row)
				return nil
			})
			must.OK(t, err)
			fmt.Fprintln(&all, rev, res)
		}
	}
	return all.String()
}

func TestSavedIndexAgainstModel(t *testing.T) {
	testenv.SkipLong(t)
	rapid.Check(t, func(r *rapid.T) {
		x := &saver{subject: subject{
			path: filepath.Join(t.TempDir(), "db"), m: &model{rev: 1, compacted: -1, before: -1}, committed: model{rev: 1, compacted: -1},
		}}
		x.open(r)
		defer func() { _ = x.b.Close() }()
		for range rapid.IntRange(20, 60).Draw(r, "steps") {
			switch rapid.SampledFrom([]string{"txn", "save", "txn", "crash", "commit", "remove", "txn", "save", "compact"}).Draw(r, "step") {
			case "txn":
				x.txn(r)
			case "save":
				for range rapid.SampledFrom([]int{5, 1, 2}).Draw(r, "parts") {
					x.save(r)
				}
			case "crash":
				x.crash(r)
			case "commit":
				x.commit(r)
			case "compact":
				x.compact(r)
			case "remove":
				must.OK(r, x.b.CheckLeaves(t.Context()))
				for range rapid.SampledFrom([]int{30, 1, 3}).Draw(r, "steps") {
					x.s.CompactStep(3)
				}
			}
			x.publish()
			x.check(r)
		}
		must.OK(r, x.b.CheckLeaves(t.Context()))
		for x.s.CompactStep(3) {
		}
		x.commit(r)
		var got, want []backend.RowID
		v := x.b.View()
		must.OK(r, v.Scan(mvcc.Revision{}, backend.EndOf(x.m.rev), func(id backend.CheckedRow, _ []byte) bool { got = append(got, id.RowID); return true }))
		v.Release()
		for _, row := range x.m.kept() {
			want = append(want, row.id)
		}
		if !slices.Equal(got, want) {
			r.Fatalf("rows left: %v, want %v", got, want)
		}
		x.restartWithIndex(r)
	})
}

// saving is a store that saves its index.
type saving struct {
	t *testing.T
	b *backend.Backend
	s *mvcc.Store
}

func (x *saving) open(path string) {
	var err error
	x.b, err = backend.Open(path, backend.Options{NoSync: true, CheckRow: mvcc.CheckRow})
	must.OK(x.t, err)
	b := x.b
	x.t.Cleanup(func() { _ = b.Close() })
	x.s, err = mvcc.Open(b, mvcc.Options{})
	must.OK(x.t, err)
}

func (x *saving) commit() {
	must.OK(x.t, x.b.Commit(backend.Position{Index: x.b.Position().Index + 1}, true))
}

func (x *saving) restart() {
	x.commit()
	x.s.Close()
	must.OK(x.t, x.b.Close())
	x.open(x.b.Path())
}

// save saves the index if that is due, and reports whether it was.
func (x *saving) save(least int64) bool {
	image := x.s.IndexToSave(least)
	if image != nil {
		must.OK(x.t, image.Write(x.t.Context()))
		image.Mark()
		x.commit()
		must.OK(x.t, x.b.InstallIndex())
	}
	return image != nil
}

func TestWhenTheIndexIsSaved(t *testing.T) {
	x := &saving{t: t}
	x.open(newPath(t))
	due := func(when string, least int64, want bool) {
		t.Helper()
		if x.commit(); x.save(least) != want {
			t.Fatalf("%s: due is %v", when, !want)
		}
	}
	puts := func(n, size int) {
		for range n {
			put(x.s, fmt.Sprint(x.s.Revision()), strings.Repeat("v", size))
		}
	}
	puts(800, 100)
	due("at first", 1, true)
	due("without a change", 1, false)
	puts(99, 1)
	due("before an eighth of the rows", 1, false)
	x.restart()
	puts(1, 1)
	due("below the minimum", 1<<20, false)
	due("after an eighth of the rows, with a restart in between", 1, true)
	puts(1, 100_000)
	due("after an eighth of the bytes", 1, true)
	must.OK(t, x.s.Compact(10))
	due("while rows are removed", 1, false)
	must.OK(t, x.b.CheckLeaves(t.Context()))
	for x.s.CompactStep(100) {
	}
	due("after a compaction", 1<<20, true)
	must.OK(t, x.b.Defragment(t.Context(), backend.Sweep{}))
	due("after a defragmentation", 1<<20, true)
	due("without a change", 1, false)
}

// A restore may have left an empty row, without a key, as the first row after the saved index.
func TestEmptyRowAfterTheSavedIndex(t *testing.T) {
	x := &saving{t: t}
	x.open(newPath(t))
	put(x.s, "key", "v")
	x.save(1)
	x.b.AppendRow(mvcc.Revision{Main: 1000}, false, nil)
	x.restart()
	for range 2000 {
		put(x.s, "key", "v")
	}
	x.restart()
	if err := x.s.Verify(nil); err != nil || !x.b.HasIndex() || x.s.Revision() != 3000 {
		t.Fatalf("revision %d, the saved index is used: %t: %v", x.s.Revision(), x.b.HasIndex(), err)
	}
}

// After such a compaction, no row tells that a key of the saved index was deleted.
func TestCompactionAfterTheSavedIndex(t *testing.T) {
	x := &saving{t: t}
	x.open(newPath(t))
	put(x.s, "deleted", "v")
	x.save(1)
	compact(t, x.s, x.s.Revision())
	if x.restart(); x.s.IndexOutdated() || !x.b.HasIndex() {
		t.Error("a compaction at the revision of the saved index has outdated it")
	}
	must.OK(t, x.b.CheckLeaves(t.Context()))
	del(x.s, "deleted")
	if compact(t, x.s, put(x.s, "kept", "v")); !x.s.IndexOutdated() {
		t.Error("the saved index is not outdated")
	}
	x.restart()
	if err := x.s.Verify(nil); err != nil || x.b.HasIndex() {
		t.Fatalf("the saved index is used: %v", err)
	}

	// Above, the checksum of the newer rows also shows the removal. The rule must hold without its help.
	x.save(1)
	compact(t, x.s, put(x.s, "new", "v"))
	if x.restart(); x.b.HasIndex() {
		t.Error("an outdated index is used if the compaction has removed no rows")
	}
}

// A compaction waits for the check of the leaves, and commits do not.
func TestRemovalWaitsForTheCheck(t *testing.T) {
	x := &saving{t: t}
	x.open(newPath(t))
	put(x.s, "k", "old")
	rev := put(x.s, "k", "new")
	x.save(1)
	x.restart()
	must.OK(t, x.s.Compact(rev))
	x.s.CancelPastHash() // it would check the leaves in the background
	for range 10 {
		x.s.CompactStep(10)
	}
	if x.commit(); x.b.Checked() || x.s.Removed() != 0 {
		t.Fatal("rows were removed before the check")
	}
	must.OK(t, x.b.CheckLeaves(t.Context()))
	if more := x.s.CompactStep(10); more || x.s.Removed() != 1 {
		t.Fatal("the row was not removed after the check")
	}
}
