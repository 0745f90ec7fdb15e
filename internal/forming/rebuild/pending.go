package rebuild

// This file reads the alarms and the credentials of a source. After a crash, their last changes are only in the WAL.

import (
	"cmp"
	"errors"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
)

// readAlarms reads the alarms CORRUPT of a data file.
func (s *Source) readAlarms(b *backend.Backend) error {
	s.alarms = map[member.ID]uint64{}
	return b.ForEach(backend.BucketAlarm, func(key, value []byte) error {
		var alarm rpcpb.AlarmMember
		var divergence requestpb.DivergenceRequest
		err := errors.Join(alarm.UnmarshalVT(key), divergence.UnmarshalVT(value))
		if alarm.Alarm == rpcpb.AlarmType_CORRUPT {
			s.alarms[member.ID(alarm.MemberID)] = divergence.Until
		}
		return err
	})
}

// anticipate changes the alarms and the generations as an entry would. Applying it would need a copy of the data file.
// A request that the cluster has rejected may count, which causes a needless warning or choice.
func (s *Source) anticipate(e *raftpb.Entry) {
	var r requestpb.InternalRaftRequest
	if e.GetType() != raftpb.EntryNormal || r.UnmarshalVT(e.GetData()) != nil {
		return
	}
	switch {
	case r.GenerationBegin != nil:
		user := r.GenerationBegin.User
		s.generations[user] = cmp.Or(s.generations[user], r.GenerationBegin.Generation)
	case r.GenerationRevoke != nil:
		user := r.GenerationRevoke.User
		if only := r.GenerationRevoke.Generation; only == "" || only == s.generations[user] {
			delete(s.generations, user)
		}
	case r.AuthUserDelete != nil:
		delete(s.generations, r.AuthUserDelete.Name)
	case r.Divergence != nil:
		id := member.ID(r.Divergence.Member)
		if !r.Divergence.Repaired {
			s.alarms[id] = r.Divergence.Until
		} else if s.alarms[id] == r.Divergence.Until {
			delete(s.alarms, id)
		}
	case r.Alarm.GetAlarm() == rpcpb.AlarmType_CORRUPT:
		id := member.ID(r.Alarm.MemberID)
		if r.Alarm.Action == rpcpb.AlarmRequest_ACTIVATE {
			s.alarms[id] = 0
		} else if r.Alarm.Action == rpcpb.AlarmRequest_DEACTIVATE && (id == 0 || s.alarms[id] == 0) {
			delete(s.alarms, id)
		}
	}
}
