package mvcc

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc/backend"
)

// memberFile is the data file of a member, with its store while it is open.
type memberFile struct {
	*Store
	t    *testing.T
	path string
}

func newMemberFile(t *testing.T) *memberFile {
	f := &memberFile{t: t, path: filepath.Join(t.TempDir(), "db")}
	must.OK(t, f.open())
	t.Cleanup(f.close)
	return f
}

// open returns damage that leaves the store without keys as an error.
func (f *memberFile) open() error {
	rows := new(Rows)
	b, err := backend.Open(f.path, backend.Options{Member: 1, NoSync: true, InitialMmap: 16 << 20, CheckRow: CheckRow, OnRow: rows.Add})
	if err != nil {
		return err
	}
	if f.Store, err = Open(b, Options{Rows: rows}); err != nil {
		return errors.Join(err, b.Close())
	}
	if err = b.Err(); err != nil {
		f.close()
	}
	return err
}

func (f *memberFile) close() {
	if f.Store != nil {
		f.Store.Close()
		must.OK(f.t, f.b.Close())
		f.Store = nil
	}
}

func (f *memberFile) commit() error {
	f.Publish()
	return f.b.Commit(backend.Position{Index: f.b.Position().Index + 1, Term: 1}, true)
}

// write commits one transaction that puts the values. The key of a value is its first word.
func (f *memberFile) write(values ...string) {
	txn := f.Begin()
	for _, v := range values {
		txn.Put([]byte(strings.Fields(v)[0]), []byte(v), 0)
	}
	txn.End()
	must.OK(f.t, f.commit())
}

func (f *memberFile) saveIndex() {
	image := f.IndexToSave(-1)
	must.OK(f.t, image.Write(f.t.Context()))
	image.Mark()
	must.OK(f.t, f.commit(), f.b.InstallIndex())
}

// change edits the bytes of the file in place.
func (f *memberFile) change(edit func(data []byte)) {
	data := must.Get(os.ReadFile(f.path))(f.t)
	edit(data)
	file := must.Get(os.OpenFile(f.path, os.O_WRONLY, 0))(f.t)
	_, err := file.Write(data)
	must.OK(f.t, err, file.Close())
}

func (f *memberFile) replace(before, after string) {
	f.change(func(data []byte) {
		if !bytes.Contains(data, []byte(before)) {
			f.t.Fatalf("the file does not contain %q", before)
		}
		copy(data, bytes.ReplaceAll(data, []byte(before), []byte(after)))
	})
}

// answers returns what all kinds of reads see. A read that fails because of damage has no answer.
func (f *memberFile) answers() map[string]string {
	got := map[string]string{"revisions": fmt.Sprint(f.Revision(), f.CompactedRevision())}
	note := func(name, answer string, err error) {
		if err == nil {
			got[name] = answer
		} else if !errors.As(err, new(Damage)) || f.b.Damage() == nil {
			f.t.Errorf("%s: %v, and the backend knows %v", name, err, f.b.Damage())
		}
	}
	for rev := max(f.CompactedRevision(), 1); rev <= f.Revision(); rev += 3 {
		var rows, events []byte
		_, err := f.Range([]byte{0}, []byte{0}, RangeOptions{Rev: rev}, func(row []byte) error { rows = append(rows, row...); return nil })
		note(fmt.Sprint("range at ", rev), string(rows), err)
		err = f.History(rev, rev+4, func(e Event) bool { events = fmt.Append(events, e.Rev, e.Tombstone, string(e.Row)); return true })
		note(fmt.Sprint("history from ", rev), string(events), err)
		row, _, err := f.Prev([]byte("k1"), rev)
		note(fmt.Sprint("previous at ", rev), string(row), err)
	}
	hash, err := f.HashKV(f.t.Context(), 0)
	note("hash", fmt.Sprint(hash), err)
	if lease, _ := f.b.Get(backend.BucketLease, []byte("lease")); f.b.Damage() == nil {
		got["lease"] = string(lease)
	}
	return got
}

// Whatever happens to the bytes of a file, before or after a start, a read returns the right answer or damage. A commit
// does not crash, and does not make wrong bytes look right.
func TestNoAnswerFromChangedBytes(t *testing.T) {
	testenv.SkipLong(t)
	rng := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	for _, indexed := range []bool{false, true} {
		f := newMemberFile(t)
		f.b.Put(backend.BucketLease, []byte("lease"), []byte("the value of a lease"))
		var earlier []byte
		for i := range 40 {
			var values []string
			for _, key := range rng.Perm(12)[:1+rng.IntN(3)] {
				values = append(values, fmt.Sprintf("k%d %0*d", key, rng.IntN(400), i))
			}
			switch f.write(values...); i {
			case 10:
				must.OK(t, f.Compact(8))
				for f.CompactStep(100) {
				}
				must.Get(f.HashKV(t.Context(), 8))(t) // its reader would keep many pages from being used again
			case 25:
				if earlier = must.Get(os.ReadFile(f.path))(t); indexed {
					f.saveIndex()
				}
			}
		}
		must.OK(t, f.commit(), f.commit()) // so that both meta pages have the same data
		size, _ := f.b.Size()
		want := f.answers()
		f.close()
		sound := must.Get(os.ReadFile(f.path))(t)[:size]
		earlier = append(earlier, make([]byte, size)...) // pages that did not exist yet
		index, _ := os.ReadFile(backend.IndexPath(f.path))
		harm := func(data []byte) {
			page := 4096
			at := rng.IntN(len(sound)/page)*page + []int{rng.IntN(16), rng.IntN(200), rng.IntN(page)}[rng.IntN(3)]
			switch sector := data[at&^511:][:512]; rng.IntN(5) {
			case 0:
				clear(sector)
			case 1:
				copy(sector, earlier[at&^511:])
			default:
				data[at] ^= 1 << rng.IntN(8)
			}
		}
		refused := 0
		for range testenv.SeedsUntil(t, 400, "20 noticed faults", func() bool { return refused >= 20 }) {
			must.OK(t, os.WriteFile(f.path, slices.Concat(sound, make([]byte, 64<<10)), 0o600))
			if indexed {
				must.OK(t, os.WriteFile(backend.IndexPath(f.path), index, 0o600))
			}
			running := rng.IntN(2) == 0
			if running {
				must.OK(t, f.open())
			}
			f.change(harm)
			if running && rng.IntN(2) == 0 {
				f.b.Put(backend.BucketLease, []byte("other"), []byte("lease"))
				if f.commit() == nil {
					f.close() // the next start must not trust what the commit has copied
				}
			}
			if f.Store == nil {
				if err := f.open(); errors.As(err, new(*backend.DamagedError)) {
					refused++
					continue
				} else if err != nil {
					t.Fatal(err)
				}
			}
			for name, answer := range f.answers() {
				if answer != want[name] && (name != "lease" || !running) { // a member reads its tables only at the start
					t.Fatalf("saved index %t, running %t: %s is %.200q, want %.200q", indexed, running, name, answer, want[name])
				}
			}
			if f.b.Damage() != nil {
				refused++
			}
			f.close()
		}
	}
}

// No row before or after the last row of a transaction shows that this one is missing.
func TestHistoryMissesNoRow(t *testing.T) {
	for _, lost := range []Revision{{Main: 2}, {Main: 3}, {Main: 3, Sub: 1}, {Main: 4}, {Main: 5, Sub: 1}} {
		f := newMemberFile(t)
		f.write("a")
		f.write("b", "c")
		f.write("d")
		f.write("e", "f")
		f.saveIndex()
		f.close()
		db := must.Get(bbolt.Open(f.path, 0o600, nil))(t)
		key := backend.EncodeRowKey(backend.RowID{Revision: lost})
		must.OK(t, db.Update(func(tx *bbolt.Tx) error { return tx.Bucket([]byte("key")).Delete(key.Bytes()) }), db.Close(), f.open())
		err := f.History(1, 5, func(e Event) bool {
			if e.Rev.Main > lost.Main {
				t.Errorf("the history goes on with %v after the loss of %v", e.Rev, lost)
			}
			return true
		})
		if !errors.As(err, new(Damage)) {
			t.Errorf("without row %v: %v", lost, err)
		}
	}
}

// The checksums that a start computes count only if a sum confirms them.
func TestStartConfirmsWhatItReads(t *testing.T) {
	for name, x := range map[string]struct {
		indexed       bool
		before, after string
	}{
		"a row":                       {false, "old 1000", "old 9000"},
		"a row after the saved index": {true, "new 1000", "new 9000"},
		"a table":                     {true, "ttl 1000", "ttl 9000"},
		"the name of a table":         {true, "lease", "leasf"},
		"the name of meta":            {false, "meta", "metb"},
		"the position":                {false, "consistent_index\x00", "consistent_index\x01"},
		"the compacted revision":      {true, "scheduledCompactRev\x00", "scheduledCompactRev\x01"},
		"the name of the sum":         {false, "coorddSum", "coorddSun"},
	} {
		f := newMemberFile(t)
		f.b.Put(backend.BucketLease, []byte("1"), []byte("ttl 1000"))
		f.write("old 1000")
		must.OK(t, f.Compact(2))
		for f.CompactStep(100) {
		}
		if x.indexed {
			f.saveIndex()
		}
		f.write("new 1000")
		f.close()
		f.replace(x.before, x.after)
		if err := f.open(); !errors.As(err, new(*backend.DamagedError)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A commit must not give changed bytes of meta a new checksum.
func TestCommitRefusesChangedMeta(t *testing.T) {
	f := newMemberFile(t)
	f.write("a")
	must.OK(t, f.Compact(2), f.commit())
	f.replace("scheduledCompactRev\x00", "scheduledCompactRev\x01")
	if err := f.commit(); !errors.Is(err, backend.ErrChanged) {
		t.Error(err)
	}
}

// The removal of a damaged row makes the file sound again.
func TestRemovalEndsDamage(t *testing.T) {
	f := newMemberFile(t)
	f.write("a 1000")
	f.replace("a 1000", "a 9000")
	if _, _, err := f.Prev([]byte("a"), 3); !errors.Is(err, backend.ErrChanged) {
		t.Fatal(err)
	}
	f.write("a 1")
	must.OK(t, f.Compact(3))
	for f.CompactStep(100) {
	}
	must.OK(t, f.commit())
	image := must.Get(f.b.Image())(t)
	must.OK(t, image.Verify(t.Context(), backend.Sweep{}), image.Close())
	must.OK(t, f.b.Damage())
}

// bbolt follows a branch that points to itself until the stack overflows, which ends the process.
func TestCircleOfPages(t *testing.T) {
	f := newMemberFile(t)
	for i := range 10 {
		f.write(fmt.Sprintf("k%d %01000d", i, i))
	}
	f.change(func(data []byte) {
		for page := range slices.Chunk(data, 4096) {
			for i := 0; page[8] == 1 && i < int(page[10]); i++ { // each element of a branch
				copy(page[16+16*i+8:], page[:8])
			}
		}
	})
	_, _, read := f.Prev([]byte("k5"), 12)
	txn := f.Begin()
	txn.Put([]byte("k"), nil, 0)
	txn.End()
	for i, err := range []error{read, f.History(1, 5, nil), f.b.Defragment(t.Context(), backend.Sweep{}), f.commit()} {
		if err == nil || !strings.Contains(err.Error(), "page ") {
			t.Errorf("call %d: %v", i, err)
		}
	}
}
