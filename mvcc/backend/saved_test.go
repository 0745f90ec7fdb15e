package backend

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"go.etcd.io/bbolt"
	"pgregory.net/rapid"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/pages"
	"github.com/coordd/coordd/pkg/pace"
)

// quick returns options with which Open uses a saved index. A row that begins with '!' cannot be read.
func quick() Options {
	return Options{NoSync: true, InitialMmap: 64 << 20, CheckRow: func(_ RowID, row []byte) error {
		if bytes.HasPrefix(row, []byte("!")) {
			return errors.New("not a valid row")
		}
		return nil
	}}
}

// advance commits at the next position.
func advance(b *Backend) error {
	return b.Commit(Position{Index: b.Position().Index + 1, Term: 1}, true)
}

// saveIndex saves a text as the index.
func saveIndex(t rapid.TB, b *Backend, text string) {
	t.Helper()
	mark, err := b.WriteIndex(context.Background(), func(w io.Writer) error { _, err := io.WriteString(w, text); return err })
	must.OK(t, err)
	b.MarkIndex(mark)
	must.OK(t, b.Commit(b.Position(), true))
	must.OK(t, b.InstallIndex())
}

// savedText returns the saved index.
func savedText(b *Backend) (text string, err error) {
	err = b.ReadIndex(func(r *bufio.Reader) error {
		all, err := io.ReadAll(r)
		text = string(all)
		return err
	})
	return text, err
}

// savedFile returns a closed file with n rows and a saved index.
func savedFile(t testing.TB, n int64, size func(main int64) int) string {
	path := newPath(t)
	b := open(t, path, quick())
	for main := int64(2); main < n+2; main++ {
		b.AppendRow(rev(main), false, fmt.Appendf(nil, "<%d>%*s", main, size(main), ""))
	}
	must.OK(t, advance(b))
	saveIndex(t, b, "index")
	must.OK(t, b.Close())
	return path
}

// After any history, an Open that skips leaves finds the same rows and the same free pages as one that reads all.
func TestSurveyAgainstFullCheck(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		path := newPath(t)
		b := open(t, path, quick())
		defer func() { _ = b.Close() }()
		saveIndex(r, b, "index")
		var ids []RowID
		main := int64(1)
		for range rapid.IntRange(3, 14).Draw(r, "steps") {
			switch rapid.IntRange(0, 7).Draw(r, "step") {
			case 0, 1, 2:
				size := rapid.SampledFrom([]int{10, 900, 3000, 15000}).Draw(r, "size")
				for range rapid.IntRange(1, 60_000/(size+300)).Draw(r, "rows") {
					main++
					ids = append(ids, RowID{rev(main), main%7 == 0})
					b.AppendRow(rev(main), main%7 == 0, bytes.Repeat([]byte{'a' + byte(main%26)}, size+int(main%3)*size/2))
				}
			case 3:
				every, from := rapid.IntRange(1, 4).Draw(r, "every"), rapid.IntRange(0, len(ids)).Draw(r, "from")
				for i := from; i < len(ids); i += every {
					b.DeleteRows(checked(ids[i : i+1]))
				}
			case 4:
				must.OK(r, b.CheckLeaves(t.Context()))
				saveIndex(r, b, "index")
			case 5:
				must.OK(r, b.Defragment(t.Context(), Sweep{}))
			default:
				want := contents(t, b.View())
				must.OK(r, b.Close())
				b = open(t, path, quick())
				if !b.Checked() {
					sameFreePages(t, b)
				}
				if rapid.Bool().Draw(r, "scan") {
					expect(t, contents(t, b.View()), want...)
				}
			}
			must.OK(r, advance(b))
		}

		// Each history ends with an Open that skips leaves.
		for i := range int64(10) {
			b.AppendRow(rev(main+1+i), false, make([]byte, 3000))
		}
		must.OK(r, advance(b), b.CheckLeaves(t.Context()))
		saveIndex(r, b, "index")
		must.OK(r, b.Close())
		if b = open(t, path, quick()); b.Checked() {
			r.Fatal("Open has not skipped leaves")
		}
		sameFreePages(t, b)
		s, err := b.Snapshot()
		must.OK(r, err)
		must.OK(r, errors.Join(s.Verify(t.Context(), Sweep{}), s.Close()))
	})
}

// sameFreePages fails if bbolt finds a free page in use. Free pages may count as used only within a leaf's room.
func sameFreePages(t *testing.T, b *Backend) {
	t.Helper()
	lost := 0
	must.OK(t, b.db.Load().View(func(tx *bbolt.Tx) (bad error) {
		for err := range tx.Check() {
			if lost++; !strings.Contains(err.Error(), "unreachable unfreed") {
				bad = err
			}
		}
		l := b.unchecked.Load().rows.List
		for i := range l {
			lost -= int(l[i].Size()) - 1 - must.Value(tx.Page(int(l[i].Page))).OverflowCount
		}
		return bad
	}))
	if lost != 0 {
		t.Fatalf("%d free pages are lost", lost)
	}
}

// With a saved index, damage that Open would find is found later, before any use of the page. It never causes a panic.
func TestDamageWithSavedIndex(t *testing.T) {
	source := savedFile(t, 700, func(main int64) int {
		if main%40 == 0 {
			return 9000
		}
		return int(main % 400)
	})
	good, err := os.ReadFile(source)
	must.OK(t, err)
	index, err := os.ReadFile(source + indexSuffix)
	must.OK(t, err)
	b := open(t, source, quick())
	if b.Checked() {
		t.Fatal("Open skips no leaves, so it would find all damage itself")
	}
	total, _ := b.Size()
	good = good[:total]
	path := newPath(t)
	rapid.Check(t, func(r *rapid.T) {
		data := bytes.Clone(good)
		page := data[4096*rapid.IntRange(2, len(data)/4096-1).Draw(r, "page"):][:4096]
		switch rapid.IntRange(0, 2).Draw(r, "kind") {
		case 0:
			page[rapid.IntRange(0, 100).Draw(r, "at")] ^= 1 << rapid.IntRange(0, 7).Draw(r, "bit")
		case 1:
			copy(page, good[4096*rapid.IntRange(0, len(data)/4096-1).Draw(r, "other"):])
		case 2:
			clear(page)
		}
		must.OK(r, errors.Join(os.WriteFile(path, data, 0o600), os.WriteFile(path+indexSuffix, index, 0o600)))
		broken := checkData(data) != nil
		b, err := Open(path, quick())
		if err == nil {
			v := b.View()
			for _, main := range rapid.SliceOfN(rapid.Int64Range(0, 705), 0, 30).Draw(r, "reads") {
				v.Row(rev(main))
				v.Row(rev(main + 1))
			}
			_ = scanRows(&v, rev(rapid.Int64Range(0, 705).Draw(r, "from")), EndOf(1000), func(RowID, []byte) bool { return true })
			v.Release()
			b.last = rev(1 << 50)
			b.AppendRow(rev(1<<50+1), false, []byte("row"))
			_ = advance(b)
			if err = b.CheckLeaves(t.Context()); err != nil {
				must.OK(r, named(b.Err(), path))
			}
			must.OK(r, b.Close())
		}
		if broken {
			must.OK(r, named(err, path))
			_, err = Open(path, quick())
			must.OK(r, named(err, path))
		}
	})
}

// named returns an error unless err is the error for a damaged file.
func named(err error, path string) error {
	if d, ok := errors.AsType[*DamagedError](err); !ok || d.Path != path {
		return fmt.Errorf("the error for damage in %s is %v", path, err)
	}
	return nil
}

// Nothing reads or passes on a damaged leaf that Open has skipped.
func TestSkippedLeafIsCheckedBeforeUse(t *testing.T) {
	all := func(RowID, []byte) bool { return true }
	uses := map[string]func(b *Backend) error{
		"row": func(b *Backend) error {
			v := b.View()
			defer v.Release()
			_, _ = v.Row(rev(500))
			return b.Damage()
		},
		"scan": func(b *Backend) error {
			v := b.View()
			defer v.Release()
			return scanRows(&v, rev(0), EndOf(2000), all)
		},
		"each":   func(b *Backend) error { return b.ForEach(BucketKey, func(_, _ []byte) error { return nil }) },
		"hash":   func(b *Backend) error { _, err := b.Hash(t.Context()); return err },
		"defrag": func(b *Backend) error { return b.Defragment(t.Context(), Sweep{}) },
		"remove": func(b *Backend) error { b.DeleteRows([]CheckedRow{{Revision: rev(10)}}); return advance(b) },
		"verify": func(b *Backend) error {
			return withImage(b, func(s *Snapshot) error { return s.Verify(t.Context(), Sweep{}) })
		},
		"send": func(b *Backend) error {
			return withImage(b, func(s *Snapshot) error { _, err := s.WriteTo(io.Discard); return err })
		},
		"failed commit": func(b *Backend) error { // bbolt then looks for its free pages again
			b.db.Load().MaxSize = 1
			b.AppendRow(rev(5000), false, make([]byte, 20<<20))
			if advance(b) == nil {
				t.Error("the commit has not failed")
			}
			return b.CheckLeaves(t.Context())
		},
	}
	for name, use := range uses {
		path := savedFile(t, 1000, func(int64) int { return 1000 })
		data, err := os.ReadFile(path)
		must.OK(t, err)
		page := bytes.Index(data, []byte("<500>")) / newPageSize
		data[page*newPageSize] ^= 0x1d
		must.OK(t, os.WriteFile(path, data, 0o600))
		b := open(t, path, quick())
		if err := use(b); err == nil || !strings.Contains(err.Error(), fmt.Sprint("page ", page)) || b.Damage() == nil {
			t.Errorf("%s: %v", name, err)
		}
		must.OK(t, named(b.CheckLeaves(t.Context()), path))
		if _, err := os.Stat(path + indexSuffix); b.Err() == nil || err == nil {
			t.Errorf("%s: the backend continues, or keeps the saved index", name)
		}
	}
}

// A malformed row in a sound page is damage, but commits go on.
func TestMalformedRowInSkippedLeaf(t *testing.T) {
	path := savedFile(t, 1000, func(int64) int { return 1000 })
	data := must.Get(os.ReadFile(path))(t)
	data[bytes.Index(data, []byte("<500>"))] = '!'
	must.OK(t, os.WriteFile(path, data, 0o600))
	b := open(t, path, quick())
	must.OK(t, b.CheckLeaves(t.Context()))
	must.OK(t, named(b.Damage(), path), advance(b))
}

// Damage that a save finds has the same effects as damage that Check finds.
func TestSaveFindsDamage(t *testing.T) {
	path := savedFile(t, 1000, func(int64) int { return 1000 })
	b := open(t, path, quick())
	page := b.unchecked.Load().rows.List[0].Page // each survey reads the first leaf
	must.OK(t, b.CheckLeaves(t.Context()))
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must.OK(t, err)
	_, err = f.WriteAt(make([]byte, 8), int64(page)*newPageSize)
	must.OK(t, errors.Join(err, f.Close()))

	_, err = b.WriteIndex(t.Context(), func(io.Writer) error { return nil })
	must.OK(t, named(err, path))
	must.OK(t, named(b.Err(), path))
	must.OK(t, b.Close())
	if _, err := os.Stat(path + indexSuffix); err == nil {
		t.Error("the saved index is kept")
	}
	_, err = Open(path, quick())
	must.OK(t, named(err, path))
}

// Readers, commits and two checks use the skipped leaves at the same time.
func TestUseDuringCheck(t *testing.T) {
	const rows = 4 * 3 * pages.Batch
	b := open(t, savedFile(t, rows, func(int64) int { return 1000 }), quick())
	var wg sync.WaitGroup
	for i := range int64(2) {
		wg.Go(func() {
			for main := rows - i; main >= 2; main -= 7 {
				v := b.View()
				if row, _ := v.Row(rev(main)); !bytes.HasPrefix(row, fmt.Appendf(nil, "<%d>", main)) {
					t.Errorf("row %d is %.10q", main, row)
				}
				v.Release()
			}
		})
		wg.Go(func() {
			if err := b.CheckLeaves(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	for i := range int64(20) {
		b.AppendRow(rev(rows+2+i), false, make([]byte, 3000))
		must.OK(t, advance(b))
	}
	if wg.Wait(); !b.Checked() || len(contents(t, b.View())) != rows+20 {
		t.Error("the check has not ended, or rows are missing")
	}
}

// A file has the same contents after a power cut while Open writes the freelist.
func TestPowerCutWhileOpenWrites(t *testing.T) {
	path := savedFile(t, 300, func(int64) int { return 2000 })
	read := func() []byte {
		data, err := os.ReadFile(path)
		must.OK(t, err)
		return data
	}
	for range 3 { // the first time, the file has no freelist
		before := read()
		b := open(t, path, quick())
		after, want := read(), contents(t, b.View())
		must.OK(t, b.Close())
		metas := 2 * newPageSize
		if bytes.Equal(before[:metas], after[:metas]) {
			t.Fatal("Open has written nothing")
		}
		for _, cut := range []int{0, pageHeader + 40, metas/2 + pageHeader + 40, metas} {
			other := newPath(t)
			must.OK(t, os.WriteFile(other, slices.Concat(after[:cut], before[cut:metas], after[metas:]), 0o600))
			expect(t, contents(t, open(t, other, Options{NoSync: true}).View()), want...)
		}
	}
}

// The saved index counts only for the file that has its mark, and only while this package alone changes that file.
func TestSavedIndexOfAnotherFile(t *testing.T) {
	change := func(f func(meta *bbolt.Bucket) error) func(string) error {
		return func(path string) error {
			return edit(path, Options{}, func(tx *bbolt.Tx) error { return f(tx.Bucket([]byte("meta"))) })
		}
	}
	for name, f := range map[string]func(path string) error{
		"adopted":  func(path string) error { return edit(path, Options{}, adopt) },
		"accepted": func(path string) error { return AcceptContents(path, Options{}) },
		"for etcd": func(path string) error { return ToEtcd(path, "3.6.0", Options{}) },
		"etcd has run": change(func(meta *bbolt.Bucket) error {
			return meta.Put([]byte(MetaConsistentIndex), []byte("01234567"))
		}),
		"an older release has removed rows": change(func(meta *bbolt.Bucket) error {
			return putSum(meta.Tx(), 7, Position{Index: 1, Term: 1})
		}),
		"another data file": func(path string) error {
			b := open(t, path+"2", quick())
			saveIndex(t, b, "other")
			return errors.Join(b.Close(), os.Rename(path+"2", path))
		},
		"a directory": func(path string) error {
			return errors.Join(os.Remove(path+indexSuffix), os.Mkdir(path+indexSuffix, 0o700))
		},
		"empty": func(path string) error { return os.Truncate(path+indexSuffix, 0) },
	} {
		path := savedFile(t, 100, func(int64) int { return 500 })
		must.OK(t, f(path))
		b := open(t, path, quick())
		if text, err := savedText(b); err == nil || !b.Checked() {
			t.Errorf("%s: the index %q is used", name, text)
		}
		if _, err := os.Stat(path + indexSuffix); err == nil {
			t.Errorf("%s: the file is kept", name)
		}
	}
}

// The mark is no part of the hash. It survives a defragmentation, and programs of this release that save no index.
func TestMarkStays(t *testing.T) {
	path := savedFile(t, 100, func(int64) int { return 500 })
	b := open(t, path, quick())
	before, err := b.Hash(t.Context())
	must.OK(t, err)
	saveIndex(t, b, "second")
	if after, err := b.Hash(t.Context()); err != nil || after != before {
		t.Errorf("hash %x before and %x after: %v", before, after, err)
	}
	if must.OK(t, b.Defragment(t.Context(), Sweep{})); b.HasIndex() {
		t.Error("the leaf sizes count after a defragmentation")
	}
	must.OK(t, b.Close())
	b = open(t, path, Options{NoSync: true})
	must.OK(t, errors.Join(advance(b), b.Close()))
	if text, err := savedText(open(t, path, quick())); text != "second" || err != nil {
		t.Errorf("index %q: %v", text, err)
	}
}

// Writing stops before it reaches the reserve, and leaves the previous index.
func TestSavedIndexLeavesTheReserve(t *testing.T) {
	path := savedFile(t, 100, func(int64) int { return 500 })
	disk := pace.Margin(0) + 1<<20
	o := quick()
	o.FreeSpace = func(string) (int64, error) {
		info, err := os.Stat(path + newIndexSuffix)
		if err != nil {
			return disk, nil
		}
		if disk-info.Size() < pace.Margin(0) {
			t.Errorf("%d bytes were written", info.Size())
		}
		return disk - info.Size(), nil
	}
	b := open(t, path, o)
	_, err := b.WriteIndex(t.Context(), func(w io.Writer) error {
		_, err := io.CopyBuffer(w, io.LimitReader(bytes.NewReader(make([]byte, 2<<20)), 2<<20), nil)
		return err
	})
	if _, gone := os.Stat(path + newIndexSuffix); !errors.Is(err, syscall.ENOSPC) || gone == nil {
		t.Errorf("error %v, and the new file is gone: %v", err, gone)
	}
	if text, err := savedText(b); text != "index" || err != nil {
		t.Errorf("index %q: %v", text, err)
	}
}

// withImage calls a function with a snapshot of b.
func withImage(b *Backend, f func(*Snapshot) error) error {
	s, err := b.Snapshot()
	if err != nil {
		return err
	}
	return errors.Join(f(s), s.Close())
}
