package raftnode

import (
	"context"
	"fmt"
	"math"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/base/wakeup"
)

// Compact removes entries that are no longer needed, from memory and from the WAL. index is the
// durable position of the data file. Two kinds of entries before it remain: the last ones, within
// Config.CatchUpEntries and CatchUpBytes, and those that are held for other members. Compact waits for
// the drive loop and deletes files. An error of the WAL also ends Run.
func (n *Node) Compact(index uint64) error { return n.CompactWithin(index, n.cfg.CatchUpBytes) }

// CompactWithin is Compact for a nearly full disk. It lowers Config.CatchUpBytes to catchUpBytes for the entries that
// stay without a hold. Holds have their own limits, also those for members that are down (Config.HoldWhileDown).
func (n *Node) CompactWithin(index, catchUpBytes uint64) error {
	return n.releaseWithinSpare(index, catchUpBytes)
}

// FreeHeld deletes held segments of at least the given size, or all that it can. It ends the holds that need them.
func (n *Node) FreeHeld(bytes int64) error { return n.free(bytes, 0) }

// FreeHeldForDown is like FreeHeld, but a leader ends only the holds of members that are down.
func (n *Node) FreeHeldForDown(bytes int64) error { return n.free(bytes, math.MaxInt64/2) }

func (n *Node) free(bytes, extra int64) error {
	if n.cfg.Log.HeldBytes() == 0 {
		return nil
	}
	return n.release(0, 0, -bytes, extra)
}

// releaseWithinSpare is release with the room that the disk has now.
func (n *Node) releaseWithinSpare(index, catchUpBytes uint64) error {
	if n.cfg.Spare == nil {
		return n.release(index, catchUpBytes, math.MaxInt64, 0)
	}
	return n.release(index, catchUpBytes, n.cfg.Spare()-n.cfg.DownMargin, n.cfg.DownMargin)
}

// release is CompactWithin if the held segments may grow by spare bytes, and by extra bytes more for members that are
// not down. With the index 0, it only reviews the holds.
func (n *Node) release(index, catchUpBytes uint64, spare, extra int64) error {
	held := n.cfg.Log.HeldBytes()
	b := budget{
		held:  held,
		disk:  held + min(spare, math.MaxInt64/2),
		extra: extra,
		data:  n.cfg.DataBytes(),
	}
	var from uint64
	if err := n.wait(context.Background(), func() { index, from = n.compact(index, catchUpBytes, b) }); err != nil {
		return err
	}
	if err := n.cfg.Log.ReleaseHolding(index, from); err != nil {
		return fmt.Errorf("raftnode: %w", err)
	}
	return nil
}

// compact does the part of release that belongs to the drive loop. It returns the arguments for
// wal.Log.ReleaseHolding.
func (n *Node) compact(index, catchUpBytes uint64, b budget) (released, from uint64) {
	cfg := n.cfg
	cfg.CatchUpBytes = min(cfg.CatchUpBytes, catchUpBytes)
	n.loop.released = max(n.loop.released, n.mem.catchUp(min(index, n.loop.applied), cfg))
	b.floor = n.mem.floor.Index
	b.cut = max(n.loop.released, n.mem.base())
	var floor uint64
	if n.role.Load().state == raft.StateLeader {
		n.observe()
		floor = n.holds.lead(b)
	} else {
		floor = n.holds.mirror(b)
	}
	n.mem.trim(floor, b.cut)
	return n.loop.released, floor + 1
}

// observe passes the progress of the other members to the holds of a leader, and returns it.
func (n *Node) observe() map[uint64]tracker.Progress {
	progress := map[uint64]tracker.Progress{}
	n.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if id != n.cfg.ID {
			progress[id] = pr
		}
	})
	n.holds.observe(n.role.Load().term, n.mem.floor.Index, progress)
	return progress
}

// tickHolds updates the holds at a tick. Once per election timeout, it asks for a review if anything is held.
func (n *Node) tickHolds() {
	n.holds.ticks++
	if n.role.Load().state == raft.StateLeader {
		n.publishFollowers(n.observe())
	} else {
		n.followers.Store(nil)
	}
	if n.holds.ticks%n.cfg.ElectionTicks != 0 {
		return
	}
	if n.mem.floor.Index < max(n.loop.released, n.mem.base()) || n.cfg.Log.HeldBytes() > 0 {
		wakeup.Send(n.review)
	}
}

// reviewHolds ends holds and deletes their segments while nothing is written, and so nobody calls Compact. It returns
// when the drive loop has ended.
func (n *Node) reviewHolds() {
	var err error
	for {
		select {
		case <-n.review:
		case <-n.done:
			return
		}
		before := err
		if err = n.releaseWithinSpare(0, 0); err != nil && err != ErrStopped && before == nil {
			n.cfg.Logger.Warn("failed to delete held WAL segments; will retry", zap.Error(err))
		}
	}
}
