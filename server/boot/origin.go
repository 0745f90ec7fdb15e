package boot

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/server/applyloop"
)

// Origin knows the origin of a member's data, see member.Set.Origin.
//
// After a start, committed entries of the WAL may still have to be applied. One of them may contain the
// origin. The member must know it before it exchanges messages with the others. Otherwise, it could vote
// for a member of another cluster with the same ids, although it has acknowledged writes of its own.
type Origin struct {
	data      *applyloop.State
	committed uint64 // index of the last entry that was known to be committed at the start
	atStart   uint64 // origin after that entry
}

// NewOrigin returns the origin of the data in s. It must be called before an entry is applied.
func NewOrigin(data *applyloop.State, s *Storage) Origin {
	o := Origin{data: data, committed: s.Start.HardState.GetCommit()}
	entries := s.Start.Entries
	for i, e := range slices.Backward(entries) {
		if e.GetIndex() <= o.committed {
			o.atStart = s.Machine.OriginAfter(entries[:i+1])
			break
		}
	}
	return o
}

// Get returns the origin, or 0 if the member has no data yet.
func (o Origin) Get() uint64 {
	if o.atStart != 0 && o.data.AppliedIndex() < o.committed {
		return o.atStart
	}
	return o.data.Members().Origin()
}

// WithoutBlindVotes removes votes from messages of this member while it has no origin, but has yet to apply
// committed entries. The origin may be in one of them, see above.
func (o Origin) WithoutBlindVotes(msgs []*raftpb.Message, committed uint64) []*raftpb.Message {
	if o.Get() != 0 || o.data.AppliedIndex() >= committed {
		return msgs
	}
	return slices.DeleteFunc(msgs, func(m *raftpb.Message) bool {
		return m.GetType() == raftpb.MsgVoteResp && !m.GetReject()
	})
}
