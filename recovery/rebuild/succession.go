package rebuild

// This file says which cluster has replaced which, by the records in directories and in the archive. A snapshot has no
// such record. It does no I/O.

import (
	"cmp"
	"slices"

	"github.com/coordd/coordd/archive"
)

// parent returns the origin of the data with which the cluster of s has begun, or 0 if s does not show it.
func (s *Source) parent() uint64 {
	return cmp.Or(s.record.Predecessor.GetOrigin(), s.replay.Snapshot.Parent)
}

// forerunners returns the origins of all clusters whose place that of s has taken, as far as s names them.
func (s *Source) forerunners() []uint64 {
	made := s.record.Predecessor.GetRebuild()
	all := slices.Concat([]uint64{s.parent()}, made.GetGivenUp(), made.GetReplacedEarlier())
	return slices.DeleteFunc(all, func(origin uint64) bool { return origin == 0 || origin == s.Origin })
}

// replaces reports whether a record in s shows that its cluster has taken the place of that of another source.
func (s *Source) replaces(other *Source) bool {
	itself := func(later archive.Successor) bool { return later.Origin == s.Origin && !later.Outlived }
	return s.succeeds(other) || slices.Contains(s.forerunners(), other.Origin) ||
		slices.ContainsFunc(s.succession.Successors(other.Origin, nil), itself)
}

// replaced reports whether a cluster with usable data has taken the place of that of a snapshot. Members never delete
// such snapshots, which would otherwise stop each later rebuild.
func replaced(s *Source, known []*Source) bool {
	return slices.ContainsFunc(known, func(heir *Source) bool {
		usable := func(o *Source) bool { return sameCluster(o, heir) && hasData(o) && o.Problem == "" && !o.corrupt() }
		// Nobody has given up the writes of a snapshot that the rebuild has not seen.
		made := heir.record.Predecessor.GetRebuild()
		unseen := made != nil && heir.succeeds(s) && !made.Earlier && (s.Index > made.Index || s.Term > made.Term)
		return heir.replaces(s) && !unseen && slices.ContainsFunc(known, usable)
	})
}

// inherited reports whether s is a snapshot from before a rebuild, and an intact source has begun with all its writes.
func inherited(s *Source, all []*Source) bool {
	return s.Kind == Snapshot && !s.openEnded && slices.ContainsFunc(all, func(heir *Source) bool {
		began := heir.record.Predecessor.GetRebuild()
		intact := heir.Problem == "" && !heir.Empty && !heir.corrupt()
		return intact && heir.succeeds(s) && s.Index <= began.GetIndex() && s.Term <= began.GetTerm()
	})
}

// replacedEarlier returns the origins of the clusters that had been replaced before this rebuild. The new record passes
// them on, so that their snapshots stop no later rebuild.
func (r *rebuilding) replacedEarlier(chosen *Source) (origins []uint64) {
	for _, s := range r.sources {
		if sameCluster(s, chosen) {
			origins = append(origins, s.forerunners()...)
		}
	}
	for _, s := range r.obsolete {
		origins = append(origins, s.Origin)
	}
	slices.Sort(origins)
	return slices.Compact(origins)
}
