package raftnode

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// Source is the place from which a follower gets what it lacks.
type Source string

// The sources.
const (
	FromMemory   Source = "memory"   // recent entries, as usual
	FromDisk     Source = "disk"     // entries that are held for it
	FromSnapshot Source = "snapshot" // the data file
)

// Follower describes how a leader brings another member up to date.
type Follower struct {
	ID     uint64
	Source Source
	// Down reports whether the member has been silent for an election timeout or two. Source is then what it would get
	// if it returned now. That is a guess if it has not answered this leader yet.
	Down bool
	// Receiving reports whether a snapshot is being prepared or sent.
	Receiving bool
	// BehindBytes is the size of the entries that the member lacks, or will lack after the snapshot that it is
	// receiving. It is 0 while the member waits for a snapshot.
	BehindBytes int64
	// Ended is the reason why the member needs or needed a snapshot. It is "" for a new member, and after the member
	// has caught up. A member that is Receiving needs one more snapshot if Again is set.
	Ended PinEnd
	Again bool
}

// Followers returns the other members as of the last tick, ordered by id, or nil if this member does not lead. It does
// not wait. The result must not be changed.
func (n *Node) Followers() []Follower {
	if list := n.followers.Load(); list != nil && n.role.Load().state == raft.StateLeader {
		return *list
	}
	return nil
}

// publishFollowers sets the result of Followers. The pins must have observed progress.
func (n *Node) publishFollowers(progress map[uint64]tracker.Progress) {
	list := make([]Follower, 0, len(progress))
	for id, pr := range progress {
		m := n.pins.members[id]
		gone := m.need < n.mem.floor.Index
		f := Follower{
			ID:        id,
			Source:    FromMemory,
			Down:      n.pins.down(m),
			Receiving: m.snapshot,
			Again:     m.snapshot && gone,
		}
		switch {
		case gone || m.snapshot:
			f.Source = FromSnapshot
			f.Ended = m.ended
		case m.need < n.mem.base():
			f.Source = FromDisk
			f.Ended = m.ended
		case pr.Match < n.mem.base():
			f.Ended = m.ended
		}
		if !gone {
			f.BehindBytes = n.cfg.Log.BytesAfter(m.need)
		}
		list = append(list, f)
	}
	slices.SortFunc(list, func(a, b Follower) int { return cmp.Compare(a.ID, b.ID) })
	n.followers.Store(&list)
}
