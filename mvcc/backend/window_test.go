package backend

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
)

// The checksum of a window depends on what was written, and not on commits, restarts, defragmentations
// and the removal of compacted rows.
func TestWindows(t *testing.T) {
	ended := [2][]Window{}
	for i := range ended {
		path := newPath(t)
		b := open(t, path, Options{NoSync: true, Member: 7})
		c := &churn{b: b, rng: rand.New(rand.NewPCG(1, 1))}
		for step := range 60 {
			c.step(10)
			if i == 1 && step%7 == 3 {
				b.DeleteRows(checked(c.live[:1]))
				b.Put(BucketMeta, []byte(MetaFinishedCompactRev), []byte{byte(step)})
				c.commit(t, true)
				if err := b.Defragment(t.Context(), Sweep{}); err != nil {
					t.Fatal(err)
				}
			}
			if i == 1 && step%5 == 2 {
				c.commit(t, true)
				if err := b.Close(); err != nil {
					t.Fatal(err)
				}
				b = open(t, path, Options{NoSync: true, Member: 7})
				c.b = b
			}
			if step%10 == 9 {
				if w := b.EndWindow(uint64(c.last)); w.Since != 0 {
					ended[i] = append(ended[i], w)
				}
			}
		}
	}
	if len(ended[0]) != 5 || len(ended[1]) != 5 { // the first window has no beginning
		t.Fatalf("%d and %d windows instead of 5", len(ended[0]), len(ended[1]))
	}
	for i, w := range ended[0] {
		if w != ended[1][i] {
			t.Errorf("window %d is %+v and %+v", i, w, ended[1][i])
		}
	}
}

// Each change has an effect on the checksum.
func TestWindowCoversChanges(t *testing.T) {
	seen := map[uint32]string{}
	for name, write := range map[string]func(b *Backend){
		"nothing":         func(*Backend) {},
		"row":             func(b *Backend) { b.AppendRow(rev(2), false, []byte("ab")) },
		"other row":       func(b *Backend) { b.AppendRow(rev(2), false, []byte("ac")) },
		"other revision":  func(b *Backend) { b.AppendRow(rev(3), false, []byte("ab")) },
		"other number":    func(b *Backend) { b.AppendRow(Revision{2, 1}, false, []byte("ab")) },
		"tombstone":       func(b *Backend) { b.AppendRow(rev(2), true, []byte("ab")) },
		"put":             func(b *Backend) { b.Put(BucketLease, []byte("a"), []byte("b")) },
		"other value":     func(b *Backend) { b.Put(BucketLease, []byte("a"), []byte("c")) },
		"other key":       func(b *Backend) { b.Put(BucketLease, []byte("ab"), nil) },
		"other bucket":    func(b *Backend) { b.Put(BucketAlarm, []byte("a"), []byte("b")) },
		"deletion":        func(b *Backend) { b.Delete(BucketLease, []byte("a")) },
		"compaction":      func(b *Backend) { b.Put(BucketMeta, []byte(MetaScheduledCompactRev), []byte("x")) },
		"rows in a chain": func(b *Backend) { b.AppendRow(rev(2), false, []byte("ab")); b.AppendRow(rev(3), false, []byte("ab")) },
	} {
		b := open(t, newPath(t), Options{NoSync: true, Member: 7})
		b.EndWindow(1)
		write(b)
		w := b.EndWindow(2)
		if other, found := seen[w.Sum]; found || w.Since != 1 {
			t.Errorf("%q has the same checksum as %q, or none: %v", name, other, w)
		}
		seen[w.Sum] = name
	}
}

// A member does not continue the checksum of another member, whose data file it has received.
func TestWindowOfAnotherMember(t *testing.T) {
	path := newPath(t)
	b := open(t, path, Options{NoSync: true, Member: 7})
	b.EndWindow(3)
	if err := errors.Join(b.Commit(Position{Index: 4, Term: 1}, true), b.Close()); err != nil {
		t.Fatal(err)
	}
	sum := func(member, copied uint64) (uint32, bool) {
		b := open(t, path, Options{NoSync: true, Member: member})
		defer func() { _ = b.Close() }()
		if b.Copied() != copied {
			t.Errorf("the data of member %d are a copy up to %d, want %d", member, b.Copied(), copied)
		}
		h, err := b.Hash(context.Background())
		if err != nil {
			t.Fatal(err)
		}
		ok := b.EndWindow(9).Since != 0
		if err := b.Commit(Position{Index: 4, Term: 1}, true); err != nil {
			t.Fatal(err)
		}
		return h, ok
	}
	before, ok := sum(7, 0)
	if !ok {
		t.Error("the window does not continue after a restart")
	}
	after, ok := sum(8, 4)
	if ok {
		t.Error("member 8 continues the window of member 7")
	}
	sum(8, 4) // it remembers that after a restart
	if before != after {
		t.Error("the checksum of the whole file depends on the window")
	}
}
