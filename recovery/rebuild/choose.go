package rebuild

// This file chooses the source of a rebuild. It does no I/O.

import (
	"bytes"
	"cmp"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/cluster/lineage"
	"github.com/coordd/coordd/pkg/keytext"
)

// choose returns the first usable source that covers all others, or else says why the operator must choose.
func choose(all []*Source) (*Source, error) { return chooseAmong(all, all) }

// chooseAmong is like choose for some of all sources.
func chooseAmong(some, all []*Source) (*Source, error) {
	sources := slices.DeleteFunc(slices.Clone(some), func(s *Source) bool { return s.Empty || inherited(s, all) })
	if len(sources) == 0 {
		return nil, refuse(ruleNoData, "this machine has no data to rebuild from: run the command on a machine that has "+
			"data, or name a directory or a snapshot with --from, or an archive with --backup-url")
	}
	usable := slices.DeleteFunc(slices.Clone(sources), func(s *Source) bool { return s.Problem != "" })
	newest := newestOf(usable)
	for _, s := range sources {
		if s.Problem != "" && !coveredBy(s, usable) {
			obstacle := "cannot be used"
			if len(s.timelines) > 0 {
				obstacle = "needs a choice"
			}
			text := keytext.Sprintf("%v may have the newest writes, but %s: %s.\n%s",
				s, obstacle, s.Problem, waysAround(s, newest, all))
			return nil, &Refusal{Rule: ruleUnusable, Text: text, Source: s, choices: true}
		}
	}
	if i := slices.IndexFunc(sources, (*Source).corrupt); i >= 0 {
		right := slices.DeleteFunc(slices.Clone(usable), sources[i].accuses)
		if len(right) == 0 {
			return nil, refuse(ruleCorrupt, "the alarm CORRUPT says that %v differs from the data of the other members: "+
				"run the command on another machine. The last resort is:%s", usable[0], listChoices(usable, all))
		}
		return nil, refuse(ruleCorrupt, "%v has the alarm CORRUPT, so the newest data may be wrong.\n"+
			"Look at each source with `coordd backup open`, and choose the right one:%s.\n"+
			"With an archive, --at chooses a time before the alarm", sources[i], listChoices(right, all))
	}
	if len(newest) > 1 {
		why := "neither provably has all writes of the other"
		if !sameCluster(newest[0], newest[1]) {
			why = "they belong to different clusters"
		}
		text := keytext.Sprintf("cannot tell whether %v or %v is right, because %s.\n"+
			"`coordd backup open PATH` shows the keys of each. Choose one, and give up the writes that only the others have:%s",
			newest[0], newest[1], why, listChoices(newest, all))
		return nil, &Refusal{Rule: ruleUndecided, Text: text, choices: true}
	}
	return newest[0], nil
}

// newestOf returns the usable sources that no other usable one covers. Of equal ones, it returns the first.
func newestOf(sources []*Source) (newest []*Source) {
	for _, s := range sources {
		if s.Problem == "" && !coveredBy(s, newest) {
			newest = append(slices.DeleteFunc(newest, s.covers), s)
		}
	}
	return newest
}

func coveredBy(s *Source, others []*Source) bool {
	return slices.ContainsFunc(others, func(o *Source) bool { return o.covers(s) })
}

// covers reports whether s provably has all acknowledged writes of another source.
func (s *Source) covers(other *Source) bool {
	switch {
	case s == other || other.Empty:
		return true
	case other.openEnded || !sameCluster(s, other):
		return false
	case other.Kind == Archive:
		e := s.entry(other.Index)
		return e != nil && archive.PositionOf(s.Origin, e) == other.end
	case s.Kind == Archive:
		return !other.writesAfter(s.Index, 0) && !slices.Contains(s.contradicted, cmp.Or(other.original, other))
	}
	advanced := cmp.Or(cmp.Compare(s.Term, other.Term), cmp.Compare(s.Index, other.Index)) >= 0
	return advanced && other.committed <= s.Index && !s.contradicts(other)
}

// contradicts reports whether s has other entries than those that another source has committed.
func (s *Source) contradicts(other *Source) bool {
	if e := s.entry(other.Index); e != nil && other.committed >= other.Index && e.GetTerm() != other.Term {
		return true
	}
	return relate(s, other) == lineage.Fork || slices.ContainsFunc(other.log, func(e *raftpb.Entry) bool {
		own := s.entry(e.GetIndex())
		if own != nil && own.GetTerm() == e.GetTerm() {
			return !bytes.Equal(own.GetData(), e.GetData())
		}
		return own != nil && e.GetIndex() <= other.committed
	})
}

// writesAfter reports whether s may have acknowledged writes of clients after the entry with an index and a term.
//
// A follower learns of a commit later than the client, so uncommitted entries count. They do not if s ends in an
// earlier term, since a later leader has replaced them. The term of each entry says nothing: a leader also commits
// those of its predecessors.
func (s *Source) writesAfter(index, term uint64) bool {
	if s.Index > index && s.entry(index+1) == nil {
		// If s ends in a later term, its entries up to the index may be other ones.
		return s.lastWrite == 0 || s.lastWrite > index || s.Term > term
	}
	return slices.ContainsFunc(s.after(index), func(e *raftpb.Entry) bool {
		return apply.IsClientWrite(e) && (s.Term >= term || e.GetIndex() <= s.committed)
	})
}

// within reports whether a log that ends at an index and a term has all acknowledged writes that s shows.
func (s *Source) within(index, term uint64) bool {
	laterLeader := s.Term > term
	// A leader of a later term may have committed the entries of s without telling its member.
	mayBeCommitted := index <= s.committed || laterLeader
	e := s.entry(index)
	differsThere := e != nil && e.GetTerm() != term && mayBeCommitted
	differsBefore := laterLeader && s.Index <= index
	return !differsThere && !differsBefore && !s.writesAfter(index, term)
}

// findLastWrite returns the index after which the WAL shows that s has no write of a client, or 0 without a WAL.
func (s *Source) findLastWrite() uint64 {
	if len(s.log) == 0 {
		return 0
	}
	for _, e := range slices.Backward(s.log) {
		if apply.IsClientWrite(e) {
			return e.GetIndex()
		}
	}
	return s.log[0].GetIndex() - 1
}
