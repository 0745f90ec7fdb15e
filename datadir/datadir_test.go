package datadir_test

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/wal"
)

// The first start of a member is killed while it creates its directories. The next one succeeds. After that, a power
// cut must not remove the WAL, or the member would forget its vote and start as a new one.
func TestMakeAfterKill(t *testing.T) {
	const dir = "/disk/coordd/logs/wal"
	killed := errors.New("killed")
	for after := range 20 {
		mem, plan := simfs.NewMem(), new(simfs.Plan)
		hits := plan.Add(simfs.Fault{Op: simfs.OpAny, After: after, Err: killed})
		d := datadir.Dir{Root: t.TempDir(), WAL: dir, FS: simfs.WithFaults(mem, plan)}
		if err := d.Make(); err != nil && !errors.Is(err, killed) {
			t.Fatal(err)
		}
		mem = mem.Kill()
		d.FS = mem
		if err := d.Make(); err != nil {
			t.Fatal(err)
		}
		log, err := wal.Create(mem, dir, wal.Metadata{MemberID: 1, ClusterID: 1}, wal.Options{})
		if err != nil {
			t.Fatal(err)
		}
		for seed := range uint64(20) {
			if !wal.Exists(mem.Crash(rand.New(rand.NewPCG(seed, 1))), dir) {
				t.Fatalf("killed after %d operations: the WAL is lost after a power cut with seed %d", after, seed)
			}
		}
		if err := log.Close(); err != nil {
			t.Error(err)
		}
		if after == 0 && hits() == 0 {
			t.Error("the first start was not killed")
		}
	}
}
