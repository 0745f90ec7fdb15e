package raftnode

import (
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"
)

// Batch is work for the apply loop: a snapshot or entries.
type Batch struct {
	// Snapshot, if not nil, is the position of a snapshot file in the store of this member. The
	// apply loop must replace the state machine by that file. The WAL already begins at this
	// position.
	Snapshot *raftpb.Snapshot
	// Entries are committed entries, in order. They are in the WAL of this member. An entry without
	// data only changes the position. The entries must not be modified.
	Entries []*raftpb.Entry
}

// outbox passes batches to the apply loop, one at a time. Entries that are committed in the
// meantime are merged into the next batch. So a slow apply loop gets few large batches.
// Config.MaxApplyingBytes bounds the entries, since raft hands out no more.
type outbox struct {
	ch chan Batch // holds one batch

	mu      sync.Mutex // guards the fields below
	pending []Batch
	closed  bool
}

func newOutbox() *outbox { return &outbox{ch: make(chan Batch, 1)} }

// entries queues committed entries. The drive loop calls it.
func (o *outbox) entries(ents []*raftpb.Entry) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if n := len(o.pending); n > 0 && o.pending[n-1].Snapshot == nil { // see Node.overtaken
		last := &o.pending[n-1]
		last.Entries = append(last.Entries, ents...)
	} else {
		o.pending = append(o.pending, Batch{Entries: ents[:len(ents):len(ents)]})
	}
	o.offerLocked()
}

// snapshot queues a snapshot. The drive loop calls it.
func (o *outbox) snapshot(s *raftpb.Snapshot) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.pending = append(o.pending, Batch{Snapshot: s})
	o.offerLocked()
}

// next moves a waiting batch into the channel. The apply loop calls it after each batch. So it need
// not wait for the drive loop, which may be waiting for the disk.
func (o *outbox) next() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.offerLocked()
}

func (o *outbox) offerLocked() {
	if len(o.pending) == 0 || o.closed {
		return
	}
	select {
	case o.ch <- o.pending[0]:
		// Delete clears the batch. Its entries are a part of raft's slice, and would keep the whole log in memory.
		o.pending = slices.Delete(o.pending, 0, 1)
	default:
	}
}

// close closes the channel. It drops the batches that are not in it. They are in the WAL, so the
// member applies them after a restart.
func (o *outbox) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.closed {
		o.closed = true
		close(o.ch)
	}
}
