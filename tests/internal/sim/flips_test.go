package sim

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/wal"
)

// newWAL returns a file system with a WAL of the given number of entries, of which the last ones were written at once.
// Most writes are flushed only with a later one, and records have different sizes.
func newWAL(t *testing.T, entries, last uint64) *simfs.Mem {
	t.Helper()
	fs := simfs.NewMem()
	log, err := wal.Create(fs, "/wal", wal.Metadata{MemberID: 1, ClusterID: 2}, wal.Options{SegmentBytes: 1})
	if err != nil {
		t.Fatal(err)
	}
	var write []*raftpb.Entry
	for i := range entries {
		write = append(write, &raftpb.Entry{Term: new(uint64(3)), Index: new(i + 1), Data: make([]byte, 100+i%8)})
		if i > entries-last && i < entries-1 {
			continue
		}
		hard := &raftpb.HardState{Term: new(uint64(3)), Vote: new(uint64(1)), Commit: new(i)}
		if err := log.Append(hard, write, i%5 == 0 || i == entries-1); err != nil {
			t.Fatal(err)
		}
		write = nil
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	return fs
}

// TestRecoveredTellsLogsApart checks that recovered shows the loss of an entry, since flip relies
// on it.
func TestRecoveredTellsLogsApart(t *testing.T) {
	a, errA := recovered(newWAL(t, 300, 1), "/wal")
	b, errB := recovered(newWAL(t, 299, 1), "/wal")
	if errA != nil || errB != nil || reflect.DeepEqual(a, b) || len(a.entries) != 300 {
		t.Errorf("%v, %v: %d and %d entries, %s and %s", errA, errB, len(a.entries), len(b.entries), a.hard, b.hard)
	}
}

// TestDamagedWAL damages a WAL in each way. Opening it must fail, or recover the same contents. The last write may be
// a large one.
func TestDamagedWAL(t *testing.T) {
	for _, last := range []uint64{1, 150} {
		whole := newWAL(t, 450, last)
		had, err := recovered(whole, "/wal")
		if err != nil {
			t.Fatal(err)
		}
		seed := testenv.SeedOr(t, 0)
		rng := rand.New(rand.NewPCG(seed, 0))
		refused := 0
		for range 300 {
			damaged := whole.Kill()
			where, err := damageWAL(damaged, "/wal", rng)
			if err != nil {
				t.Fatal(err)
			}
			has, err := recovered(damaged, "/wal")
			switch {
			case errors.Is(err, wal.ErrCorrupt):
				refused++
			case err != nil:
				t.Errorf("seed %d, %s: %v", seed, where, err)
			case !reflect.DeepEqual(had, has):
				t.Errorf("seed %d, %s: recovered %d entries of %d", seed, where, len(has.entries), len(had.entries))
			}
		}
		if refused < 90 {
			t.Errorf("seed %d: only %d of 300 were detected", seed, refused)
		}
	}
}

// TestLostWriteShows loses a write at each of the last offsets of which loseWrite expects that it shows.
func TestLostWriteShows(t *testing.T) {
	for entries := uint64(300); entries < 400; entries++ {
		whole := newWAL(t, entries, 1)
		had, err := recovered(whole, "/wal")
		if err != nil {
			t.Fatal(err)
		}
		w, err := readWAL(whole, "/wal")
		if err != nil {
			t.Fatal(err)
		}
		file := w.files[len(w.files)-1]
		proven := len(file.data) - w.unproven()
		for at := max(0, proven-16); at < proven; at++ {
			damaged := whole.Kill()
			if err := (memFS{damaged}).write(file.name, make([]byte, min(at/block*block+block, len(file.data))-at), at); err != nil {
				t.Fatal(err)
			}
			if has, err := recovered(damaged, "/wal"); err == nil && !reflect.DeepEqual(had, has) {
				t.Fatalf("%d entries: nobody detects that a write at offset %d was lost, although %d bytes count as proven", entries, at, proven)
			}
		}
	}
}
