package backend

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
)

// A member starts with changed rows, so that it can be repaired. It does not start with a changed table, which may be
// the list of members.
func TestOpenFindsChanges(t *testing.T) {
	for text, starts := range map[string]bool{"the value of a row": true, "the value of a lease": false} {
		path, o := newPath(t), Options{Member: 1, NoSync: true}
		b := must.Get(Open(path, o))(t)
		b.AppendRow(rev(2), false, []byte("the value of a row"))
		b.Put(BucketLease, []byte("12345678"), []byte("the value of a lease"))
		must.OK(t, b.Commit(Position{Index: 1, Term: 1}, true), b.Close())
		flip(t, path, text, rand.New(rand.NewPCG(1, 1)))
		b, err := Open(path, o)
		if started := err == nil; started != starts {
			t.Errorf("%s has changed, and Open returns %v", text, err)
		}
		if err == nil {
			err = b.Err()
			_ = b.Close() // may repeat the damage
		}
		if !errors.Is(err, ErrChanged) {
			t.Errorf("%s has changed, and the error is %v", text, err)
		}
	}
}

// A commit must not seal a value of BucketMeta that has changed on the disk.
func TestCommitFindsChangedMeta(t *testing.T) {
	path := newPath(t)
	b := must.Get(Open(path, Options{Member: 1, NoSync: true}))(t)
	defer b.Close() // error ignored: may repeat the damage
	must.OK(t, b.Commit(Position{Index: 1, Term: 1, ConfState: []byte("the voters")}, true))
	flip(t, path, "the voters", rand.New(rand.NewPCG(1, 1)))
	if err := b.Commit(Position{Index: 2, Term: 1}, true); !errors.Is(err, ErrChanged) {
		t.Errorf("the commit returns %v", err)
	}
}

// A slow commit ends the transaction of the readers. If damage prevents a new one, their errors must be typed as
// damage, because callers choose the repair by that type.
func TestReadsReportDamageAfterSlowCommit(t *testing.T) {
	path := newPath(t)
	var b *Backend
	slowly := func(commit func() error) error {
		deadline := time.Now().Add(time.Minute)
		for !b.state.Load().file.retired.Load() {
			if time.Now().After(deadline) {
				t.Error("a slow commit does not retire the view")
				break
			}
			runtime.Gosched()
		}
		return commit()
	}
	b = must.Get(Open(path, Options{Member: 1, NoSync: true, InitialMmap: 16 << 20, CommitBy: slowly}))(t)
	defer b.Close() // error ignored: may repeat the damage
	must.OK(t, b.Commit(Position{Index: 1, Term: 1, ConfState: []byte("the voters")}, true))
	flip(t, path, "the voters", rand.New(rand.NewPCG(1, 1)))
	failures := map[string]error{"the commit": b.Commit(Position{Index: 2, Term: 1}, true)}
	failures["a read of a bucket"] = b.ForEach(BucketLease, func(_, _ []byte) error { return nil })
	v := b.View()
	defer v.Release()
	failures["a sweep"] = v.SweepRows(t.Context(), func(_, _ []byte) {})
	for call, err := range failures {
		if !errors.As(err, new(*DamagedError)) {
			t.Errorf("%s returns %v", call, err)
		}
	}
}

// An empty bucket adds nothing to a checksum, but the first write to it would fail.
func TestVerificationFindsRenamedEmptyBucket(t *testing.T) {
	path := newPath(t)
	b := must.Get(Open(path, Options{Member: 1, NoSync: true}))(t)
	defer b.Close() // error ignored: may repeat the damage
	must.OK(t, b.Commit(Position{Index: 1, Term: 1}, true))
	verify := func() error {
		image := must.Get(b.Image())(t)
		return errors.Join(image.Verify(t.Context(), Sweep{}), image.Close())
	}
	must.OK(t, verify())
	f := must.Get(os.OpenFile(path, os.O_WRONLY, 0))(t)
	must.Get(f.Write(bytes.ReplaceAll(must.Get(os.ReadFile(path))(t), []byte("alarm"), []byte("alarl"))))(t)
	must.OK(t, f.Close())
	if err := verify(); !errors.Is(err, ErrChanged) {
		t.Errorf("the verification returns %v", err)
	}
}

// The removal of a damaged row makes the file sound again.
func TestRemovalOfChangedRow(t *testing.T) {
	path, id, row := newPath(t), RowID{rev(2), false}, "the value of a row"
	b := open(t, path, Options{NoSync: true})
	b.AppendRow(id.Revision, false, []byte(row))
	must.OK(t, b.Commit(Position{Index: 1, Term: 1}, true))
	flip(t, path, row, rand.New(rand.NewPCG(1, 1)))
	key := EncodeRowKey(id)
	b.DeleteRows([]CheckedRow{{id, RowChecksum(key.Bytes(), []byte(row))}})
	must.OK(t, b.Commit(Position{Index: 2, Term: 1}, true), verified(t, b))
}
