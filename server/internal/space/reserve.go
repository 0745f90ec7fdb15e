package space

import (
	"context"
	"fmt"
	"math"
	"path/filepath"
	"sync/atomic"

	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/server/internal/replica"
)

const (
	// minReserve is enough to rewrite a page with several of the largest values.
	minReserve = 8 << 20
	// scattered is the part of the free pages that gives no room. A page with large values needs megabytes in one
	// piece, and the pages that the last two commits have freed cannot be used yet.
	scattered = 2 * minReserve
	// minCredit limits how often requests wait for the data file.
	minCredit = 256 << 10
	// amplification is the space that a byte of a request may take: in the WAL, in the data file, and in free pages.
	amplification = 3
)

// usage is one measurement of the disk and the data file, in bytes.
type usage struct {
	free, capacity int64 // of the disk
	total, inUse   int64 // of the data file
	voters         int
}

// reserve returns the reserve. Each voter may admit a large request or two beyond its credit.
func (u usage) reserve() int64 {
	return max(vfs.Reserve(u.inUse), min(int64(1+u.voters)*minReserve, u.capacity/3))
}

// usable returns the space for new pages.
func (u usage) usable() int64 { return u.free + u.total - u.inUse }

// room returns the room, which is negative if the reserve is incomplete. A quarter of it must be outside of
// the data file, because the WAL cannot use free pages.
func (u usage) room() int64 {
	return min(max(u.usable()-scattered, u.free)-u.reserve(), u.free-u.reserve()/4)
}

// lack returns the space that a member needs to end its shortage. The margin keeps the alarm from flapping.
func (u usage) lack() int64 { return u.reserve()/16 - u.room() }

// keepsReserve reports whether the reserve is worth an alarm. It is not if other files have filled the disk: a
// compaction gains little then, and the alarm would stop a majority that can continue without this member.
func (u usage) keepsReserve() bool {
	return u.total >= u.capacity/16 || u.voters <= 2 && u.total >= minReserve
}

// credit returns this member's share of the room. The other voters admit requests, too.
func (u usage) credit() int64 { return max(u.room()/int64(amplification*max(u.voters, 1)), minCredit) }

// crowded reports whether the reserve depends on free pages. Other members may have more room and admit a burst,
// for which the WAL of this one needs space outside of the data file.
func (u usage) crowded() bool { return u.keepsReserve() && (u.free < u.reserve() || u.lack() > 0) }

// defragHelps reports whether a defragmentation is possible and frees much.
func (u usage) defragHelps() bool {
	return u.total-u.inUse > max(u.total/4, minCredit) && u.free >= u.inUse+vfs.Reserve(u.inUse)
}

// Reserve measures the disk of the data file, see the package comment.
type Reserve struct {
	data   *replica.State
	dir    string
	settle func(ctx context.Context) error

	turn   chan struct{} // contains a value while a request renews the credit
	credit atomic.Int64
	last   atomic.Pointer[usage]
	short  atomic.Bool // the member refuses writes that need space
}

// NewReserve returns the reserve of a member. settle waits until the requests that were proposed before the call are
// in the data file.
func NewReserve(data *replica.State, settle func(ctx context.Context) error) *Reserve {
	r := &Reserve{data: data, dir: filepath.Dir(data.File().Path()), settle: settle, turn: make(chan struct{}, 1)}
	r.credit.Store(r.measure().credit())
	return r
}

// measure reads the usage, and lowers the credit to match it. A disk whose size is unknown has no limit.
func (r *Reserve) measure() usage {
	u := usage{voters: len(r.data.Members().ConfState().GetVoters())}
	u.total, u.inUse = r.data.File().Size()
	var err error
	if u.free, u.capacity, err = vfs.DiskSize(r.dir); err != nil || u.capacity <= 0 {
		u.free, u.capacity = math.MaxInt64/2, math.MaxInt64/2
	}
	r.last.Store(&u)
	r.short.Store(u.keepsReserve() && (u.room() < 0 || r.short.Load() && u.lack() > 0))
	if excess := r.credit.Load() - u.credit(); excess > 0 {
		r.credit.Add(-excess)
	}
	return u
}

// spend takes cost bytes from the credit, and renews the credit if there is none. It reports whether there is room.
func (r *Reserve) spend(ctx context.Context, cost int64) (bool, error) {
	decided := func() bool { return r.short.Load() || r.credit.Add(-cost) >= 0 }
	if decided() {
		return !r.short.Load(), nil
	}
	select {
	case r.turn <- struct{}{}:
	case <-ctx.Done():
		return false, ctx.Err()
	}
	defer func() { <-r.turn }()
	if !decided() {
		if err := r.settle(ctx); err != nil {
			return false, err
		}
		r.credit.Store(r.measure().credit() - cost)
	}
	return !r.short.Load(), nil
}

// Disk returns the free and the whole space of the disk at the last measurement, or zeros if they are unknown.
func (r *Reserve) Disk() (free, capacity int64) {
	if u := r.last.Load(); u.capacity != math.MaxInt64/2 {
		return u.free, u.capacity
	}
	return 0, 0
}

// Shortage returns what the member needs while it refuses writes to keep its reserve, and otherwise "". It does not
// wait for the disk.
func (r *Reserve) Shortage() string {
	if !r.short.Load() {
		return ""
	}
	u := r.last.Load()
	return fmt.Sprintf("the disk with %s is full: make room there, at least %d MB, or compact the history; its last %d MB are reserved for deletions and compactions",
		r.dir, vfs.Megabytes(max(u.lack(), 1)), u.free>>20)
}
