package rebuild

// This file saves the writes in an intact WAL beside a damaged data file, by replaying them onto an earlier state.

import (
	"bytes"
	"context"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/member"
)

// salvage adds a salvaged source for each damaged directory that has a base. It replaces those of its last call,
// because a base may have turned out to be damaged since. The choice of a directory means its salvaged form.
func (r *rebuilding) salvage(ctx context.Context) {
	if r.explicit != nil && r.explicit.Base != nil {
		r.explicit = r.explicit.original
	}
	found := slices.DeleteFunc(slices.Clone(r.sources), func(s *Source) bool { return s.Base != nil })
	r.sources = found
	// Files come first, since they are verified before the plan is shown.
	bases := slices.Concat(found, r.timelines)
	for _, damaged := range found {
		damaged.findOrigin(bases)
		for _, base := range bases {
			s := salvaged(damaged, base)
			if s == nil || base.Kind != Archive && s.readTables() != nil || s.accuses(s) {
				continue
			}
			if base.Kind != Archive {
				s.count(ctx)
			}
			r.sources = append(r.sources, s)
			if r.explicit == damaged {
				r.explicit = s
			}
			break
		}
	}
}

// findOrigin sets the origin of a WAL that has lost its data directory to that of a source with the same log.
func (s *Source) findOrigin(others []*Source) {
	if s.Origin != 0 || s.members != nil || !s.needsBase() {
		return
	}
	for _, other := range others {
		if other.Origin != 0 && slices.ContainsFunc(s.wal, func(e *raftpb.Entry) bool { return other.shows(e, s.id) }) {
			s.Origin = other.Origin
			return
		}
	}
}

// shows reports whether an entry in the WAL of a member provably belongs to the log of s. Ids, indexes and terms prove
// nothing, because a cluster that begins empty with the same settings repeats them. The time in an entry differs.
func (s *Source) shows(e *raftpb.Entry, id member.ID) bool {
	unixMs, stamped := apply.StampOf(e)
	switch {
	case !stamped:
		return false
	case s.Kind == Directory:
		return bytes.Equal(s.entry(e.GetIndex()).GetData(), e.GetData())
	}
	// The archive shows its members only after its replay.
	listed := s.Kind == Archive || slices.ContainsFunc(s.members, func(m *member.Member) bool { return m.ID == id })
	return listed && e.GetIndex() <= s.Index && unixMs == s.Time.UnixMilli()
}

// needsBase reports whether s is a directory that cannot be used, although its WAL has its last entries.
func (s *Source) needsBase() bool {
	if s.Problem == "" || s.openEnded || len(s.wal) == 0 {
		return false
	}
	last := s.wal[len(s.wal)-1]
	return last.GetIndex() == s.Index && last.GetTerm() == s.Term
}

// salvaged returns the source that consists of the WAL of a damaged directory and the state of base. It returns nil
// unless that WAL provably continues this state. It does no I/O.
func salvaged(damaged, base *Source) *Source {
	if !damaged.needsBase() || base.Problem != "" || base.Running || !sameCluster(damaged, base) {
		return nil
	}
	s := &Source{
		Kind:     Directory,
		Path:     damaged.Path,
		Origin:   damaged.Origin,
		Index:    damaged.Index,
		Term:     damaged.Term,
		Time:     damaged.Time,
		Base:     base,
		original: damaged,
		raftLog:  raftLog{log: damaged.wal, committed: damaged.committed, applied: base.applied},
		identity: damaged.identity,
		dataFile: dataFile{data: base.data, verified: true},
	}
	s.barred = true
	if !s.continues(base) {
		return nil
	}
	// The WAL of the base may have to bridge a gap.
	first := s.log[0].GetIndex()
	bridge := slices.DeleteFunc(slices.Clone(base.log), func(e *raftpb.Entry) bool { return e.GetIndex() >= first })
	s.log = slices.Concat(bridge, s.log)
	return s
}

// continues reports whether the WAL of s shares an entry with base, at or after the position of base's data. Two logs
// that share an entry are equal up to it.
func (s *Source) continues(base *Source) bool {
	shared := s.entry(max(base.applied, s.log[0].GetIndex()))
	switch {
	case shared == nil:
		return false
	case base.Kind == Archive:
		return archive.PositionOf(s.Origin, shared) == base.end
	case s.contradicts(base):
		return false
	case shared.GetIndex() == base.applied:
		return shared.GetTerm() == base.appliedTerm
	}
	return shared.GetTerm() == base.entry(shared.GetIndex()).GetTerm()
}
