package backend

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
)

// verified returns the error of Verify for the last commit.
func verified(t *testing.T, b *Backend) error {
	t.Helper()
	s, err := b.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close() // it was only read, so an error loses nothing
	return s.Verify(t.Context(), Sweep{})
}

// The checksum in the file fits its contents after any changes, removals, defragmentations and restarts. It is
// never computed from the contents meanwhile.
func TestSumFollowsChanges(t *testing.T) {
	path := newPath(t)
	b := open(t, path, Options{NoSync: true})
	c := &churn{b: b, rng: rand.New(rand.NewPCG(3, 1))}
	for step := range 80 {
		c.step(50)
		c.commit(t, true)
		if step%9 == 4 {
			if err := b.Defragment(t.Context(), Sweep{}); err != nil {
				t.Fatal(err)
			}
		}
		if step%7 == 3 {
			if err := b.Close(); err != nil {
				t.Fatal(err)
			}
			b = open(t, path, Options{NoSync: true})
			c.b = b
		}
		err := b.db.Load().View(func(tx *bbolt.Tx) error {
			if sum, ok := readSum(tx); !ok || sum != b.sums.all {
				t.Errorf("step %d: the file has the checksum %x (%t), the committer has %x", step, sum, ok, b.sums.all)
			}
			return nil
		})
		if err := errors.Join(err, verified(t, b)); err != nil {
			t.Fatalf("step %d: %v", step, err)
		}
	}
}

// Each inverted bit of a row, or of a value in a small bucket, is found. A defragmentation refuses the file.
// The damage is still found after a restart, and after a removal that does not know the checksum of the row.
func TestVerifyFindsChangedBits(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, text := range []string{"the value of a row", "the value of a lease"} {
		for range 20 {
			path := newPath(t)
			b := open(t, path, Options{NoSync: true})
			b.AppendRow(rev(2), false, []byte("the value of a row"))
			b.AppendRow(rev(3), false, []byte("another row"))
			b.Put(BucketLease, []byte("12345678"), []byte("the value of a lease"))
			if err := b.Commit(Position{Index: 1, Term: 1}, true); err != nil {
				t.Fatal(err)
			}
			if err := verified(t, b); err != nil {
				t.Fatal(err)
			}
			flip(t, path, text, rng)
			check := func(when string) {
				t.Helper()
				if err := verified(t, b); !errors.Is(err, ErrChanged) || !strings.Contains(err.Error(), path) {
					t.Errorf("%s: %v", when, err)
				}
			}
			check("after the damage")
			if err := b.Defragment(t.Context(), Sweep{}); !errors.Is(err, ErrChanged) {
				t.Fatalf("a defragmentation: %v", err)
			}
			check("after a defragmentation")
			b.DeleteRows(checked([]RowID{{rev(2), false}}))
			b.Put(BucketLease, []byte("12345678"), []byte("other"))
			if err := errors.Join(b.Commit(Position{Index: 2, Term: 1}, true), b.Close()); err != nil {
				t.Fatal(err)
			}
			b = open(t, path, Options{ReadOnly: true})
			check("after the removal")
		}
	}
}

// flip inverts a bit of each copy of a text in a file.
func flip(t *testing.T, path, text string, rng *rand.Rand) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close() // error ignored: WriteAt has succeeded
	offset, bit := rng.IntN(len(text)), byte(1)<<rng.IntN(8)
	found := false
	for at := bytes.Index(data, []byte(text)); at >= 0; at = bytes.Index(data, []byte(text)) {
		if _, err := f.WriteAt([]byte{data[at+offset] ^ bit}, int64(at+offset)); err != nil {
			t.Fatal(err)
		}
		data[at] = 0
		found = true
	}
	if !found {
		t.Fatalf("%s does not contain %q", path, text)
	}
}

// Other programs, such as etcd, do not update the checksum. The next Open computes it again.
func TestSumAfterAnotherProgram(t *testing.T) {
	path := newPath(t)
	b := open(t, path, Options{NoSync: true})
	b.AppendRow(rev(2), false, []byte("row"))
	if err := errors.Join(b.Commit(Position{Index: 1, Term: 1}, true), b.Close()); err != nil {
		t.Fatal(err)
	}
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		key := EncodeRowKey(RowID{Revision: rev(3)})
		return errors.Join(tx.Bucket([]byte("key")).Put(key.Bytes(), []byte("new")), putPosition(tx, Position{Index: 2, Term: 1}))
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	b = open(t, path, Options{NoSync: true})
	if err := verified(t, b); err != nil {
		t.Errorf("without a valid checksum: %v", err)
	}
	b.AppendRow(rev(4), false, []byte("row"))
	if err := b.Commit(Position{Index: 3, Term: 1}, true); err != nil {
		t.Fatal(err)
	}
	if err := verified(t, b); err != nil {
		t.Errorf("after a commit: %v", err)
	}
	flip(t, path, "new", rand.New(rand.NewPCG(1, 1)))
	if err := verified(t, b); !errors.Is(err, ErrChanged) {
		t.Errorf("the row of the other program has changed: %v", err)
	}
}

// A file keeps its checksum when another member receives it. No member writes to it if its rows are wrong.
func TestSumOfAnotherMember(t *testing.T) {
	path := newPath(t)
	b := open(t, path, Options{NoSync: true, Member: 1})
	b.AppendRow(rev(2), false, []byte("first row"))
	if err := errors.Join(b.Commit(Position{Index: 1, Term: 1}, true), b.Close()); err != nil {
		t.Fatal(err)
	}
	flip(t, path, "first row", rand.New(rand.NewPCG(1, 3)))
	for member := range uint64(2) {
		b = open(t, path, Options{NoSync: true, Member: member + 1})
		if err := errors.Join(b.Commit(Position{Index: 2, Term: 1}, true), b.Close()); !errors.Is(err, ErrChanged) || b.Summed() {
			t.Errorf("member %d: %v", member+1, err)
		}
	}
}
