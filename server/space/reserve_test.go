package space

import (
	"testing"

	"github.com/coordd/coordd/api/rpcpb"
)

const mb = 1 << 20

// disk returns the usage of a disk that has the WAL, too.
func disk(free, capacity, total, inUse, voters int64) usage {
	return usage{free: free, walFree: free, capacity: capacity, total: total, inUse: inUse, voters: voters}
}

func TestWhoKeepsReserve(t *testing.T) {
	for name, x := range map[string]struct {
		usage
		short bool
	}{
		"history fills the disk":       {disk(100*mb, 1000*mb, 800*mb, 800*mb, 3), true},
		"after a compaction":           {disk(100*mb, 1000*mb, 800*mb, 700*mb, 3), false},
		"free pages, none for the WAL": {disk(mb, 1000*mb, 800*mb, 10*mb, 3), true},
		"other files, one of three":    {disk(mb, 100_000*mb, 800*mb, 800*mb, 3), false},
		"other files, the only member": {disk(mb, 100_000*mb, 800*mb, 800*mb, 1), true},
		"scattered free pages":         {disk(8*mb, 64*mb, 33*mb, 21*mb, 1), true},
		"a small store":                {disk(2*mb, 100_000*mb, mb, mb, 1), false},
		"a small disk":                 {disk(5*mb, 8*mb, mb, mb, 1), false},
	} {
		if got := x.keepsReserve() && x.room() < 0; got != x.short {
			t.Errorf("%s: short is %t", name, got)
		}
		if x.free += max(x.lack(), 0); x.lack() > 0 || x.room() <= 0 {
			t.Errorf("%s: the space that the message asks for is not enough", name)
		}
	}
}

func TestHolesAreNoRoom(t *testing.T) {
	u := disk(100*mb, 1000*mb, 800*mb, 500*mb, 3)
	trimmed := u
	trimmed.holes = 300 * mb
	if u.room() < 0 || trimmed.room() >= 0 {
		t.Errorf("the room is %d MB with free pages, and %d MB with holes", u.room()/mb, trimmed.room()/mb)
	}
}

func TestTrimmedFileIsDefragmented(t *testing.T) {
	for _, x := range []struct {
		free, inUse int64
		want        bool
	}{{700 * mb, 100 * mb, true}, {450 * mb, 400 * mb, false}, {5000 * mb, 100 * mb, false}} {
		u := disk(x.free, 6000*mb, 800*mb, x.inUse, 1)
		if u.holes = u.total - u.inUse; u.needsDefrag() != x.want {
			t.Errorf("%+v: want %t", u, x.want)
		}
	}
}

// The credits of all voters leave the floor, and a member without history can delete something.
func TestTombstonesLeaveFloor(t *testing.T) {
	for _, voters := range []int64{1, 3, 5} {
		for free := int64(mb); free < 400*mb; free += mb {
			u := disk(free, 1000*mb, 600*mb, 600*mb, voters)
			if all := amplification * voters * voters * u.credit(demand{tombstones: 1}); all > max(free-u.floor(), 0) {
				t.Errorf("%+v: the credits take %d bytes", u, all)
			}
			if 2*u.maxTombstones() > max(free-u.floor(), 0) {
				t.Errorf("%+v: one request takes %d bytes", u, u.maxTombstones())
			}
			if u.lowered = u.lowestFloor(); u.maxTombstones() < min(free/8, largestKey) || u.floor() < min(free/2, u.reserve()/2) {
				t.Errorf("%+v: without history, a request may take %d bytes, and the floor is %d", u, u.maxTombstones(), u.floor())
			}
		}
	}
}

// A member that admits values without a reserve also admits deletions, and never keeps a lease for lack of space.
func TestTombstonesWithoutReserve(t *testing.T) {
	u := disk(0, 100_000*mb, 10*mb, 10*mb, 3)
	if u.maxTombstones() < largestKey || u.credit(demand{tombstones: 1}) != u.credit(demand{adds: true}) {
		t.Errorf("a request may take %d bytes, with a credit of %d", u.maxTombstones(), u.credit(demand{tombstones: 1}))
	}
	r := &Reserve{}
	r.last.Store(&u)
	if d := r.demand(charge{}, &rpcpb.LeaseRevokeRequest{ID: 1}); d.tombstones != 0 {
		t.Errorf("%+v", d)
	}
}

// walDisk is a member of which only the disk with the WAL is used.
type walDisk struct {
	Member
	free, held int64
	apart      bool
}

func (w *walDisk) WALFree() (int64, error) { return w.free, nil }
func (w *walDisk) HeldBytes() int64        { return w.held }
func (w *walDisk) FreeHeld(bytes int64) error {
	w.free, w.held = w.free+bytes, w.held-bytes
	return nil
}
func (w *walDisk) WALApart() bool { return w.apart }

func TestSpareLeavesReserveOnlyOnItsDisk(t *testing.T) {
	u := disk(200*mb, 10_000*mb, 800*mb, 800*mb, 3)
	for apart, want := range map[bool]int64{true: 136 * mb, false: 8 * mb} {
		r := &Reserve{member: &walDisk{free: 200 * mb, apart: apart}}
		if r.last.Store(&u); r.Spare() != want {
			t.Errorf("apart %t: %d MB are spare, want %d", apart, r.Spare()/mb, want/mb)
		}
	}
}

// Held segments yield to a deletion only if that helps.
func TestHeldSegmentsYieldToTombstones(t *testing.T) {
	for _, x := range []struct {
		tombstones   int64
		apart, frees bool
	}{{10 * mb, false, false}, {100 * mb, false, true}, {100 * mb, true, false}, {500 * mb, false, false}} {
		w := &walDisk{free: 300 * mb, held: 1000 * mb, apart: x.apart}
		u := disk(w.free, 3000*mb, 800*mb, 800*mb, 3)
		freed := (&Reserve{member: w}).freeHeldFor(demand{tombstones: x.tombstones}, u)
		if u.free = w.free; freed != x.frees || w.held < 1000*mb != freed || freed && u.maxTombstones() < x.tombstones {
			t.Errorf("%+v: %d MB are held, and a request may take %d", x, w.held/mb, u.maxTombstones()/mb)
		}
	}
}
