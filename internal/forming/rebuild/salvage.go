package rebuild

// This file saves the writes in an intact WAL beside a damaged data file, by replaying them onto an earlier state.

import (
	"context"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/backup/archive"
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
