package raftnode

import (
	"context"
	"errors"
	"fmt"
	"math"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// ErrGone is wrapped by the error of [Node.ReadApplied] for entries that this member does not have any more.
var ErrGone = errors.New("the entries are gone")

// Pin moves the pin for the reader of Config.ReaderBytes to the entries after an index. It has an effect while this
// member leads. The followers also keep those of these entries that the leader lacks.
func (n *Node) Pin(ctx context.Context, after uint64) error {
	return n.wait(ctx, func() {
		if n.role.Load().state == raft.StateLeader {
			n.observe() // a new term would move the pin again
			n.pins.reader = pin{need: after}
		}
	})
}

// ReadApplied returns applied entries from an index on: at least one if there is any, and about maxBytes at most. The
// caller must not change them. ReadApplied may wait for the disk, until ctx ends.
func (n *Node) ReadApplied(ctx context.Context, from, maxBytes uint64) ([]*raftpb.Entry, error) {
	type result struct {
		entries []*raftpb.Entry
		onDisk  uint64 // the last entry that is only there, if the first one is
		err     error
	}
	results := make(chan result, 1)
	err := n.wait(ctx, func() {
		var r result
		switch applied := min(n.applied.Load(), n.loop.handed); {
		case from <= n.mem.floor.Index:
			r.err = ErrGone
		case from <= n.mem.base():
			r.onDisk = n.mem.base()
		case from <= applied:
			r.entries, r.err = n.mem.MemoryStorage.Entries(from, applied+1, maxBytes)
		}
		results <- r
	})
	if err != nil {
		return nil, err
	}
	r := <-results
	if r.onDisk == 0 {
		return r.entries, r.err
	}
	span, found := n.cfg.Log.SpanAt(from)
	if !found {
		return nil, ErrGone
	}
	span.Last = min(span.Last, r.onDisk)
	go func() { // nobody waits for it, since the disk may hang
		entries, err := n.cfg.Log.ReadSpan(span)
		results <- result{entries: entries, err: err}
	}()
	select {
	case r = <-results:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if r.err != nil {
		return nil, fmt.Errorf("%w: %w", ErrGone, r.err)
	}
	return r.entries[from-span.First:], nil
}

// pinForReader returns the floor that the reader's pin permits, where the other pins permit the given one.
func (h *pins) pinForReader(b budget, floor uint64) uint64 {
	m := &pin{need: max(h.reader.need, b.floor)}
	if h.cfg.ReaderBytes == 0 || m.need >= floor {
		return floor
	}
	cost := h.log.BytesAfter(m.need) - h.log.BytesAfter(b.cut)
	if cost > max(h.cfg.ReaderBytes, b.data) || h.exceedsDisk(m, b) && cost > int64(h.cfg.CatchUpBytes) {
		h.cfg.Logger.Warn("stopped holding entries for the archive, because they take too much of the disk; it will have a gap")
		h.reader.need = math.MaxUint64
		return floor
	}
	return m.need
}
