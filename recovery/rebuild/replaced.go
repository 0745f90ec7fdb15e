package rebuild

// This file recognizes the entries that a leader has appended after it was cut off. No client has a response to them,
// but they would make its directory look like another timeline than the archive, or like a newer one.

import (
	"sort"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/archive"
)

// maxElections is the number of later terms that dropReplaced tries. After more elections, the operator must choose.
const maxElections = 8

// dropReplaced removes the uncommitted entries of s in whose place a leader of a later term has committed its own.
// archived reports whether the archive has a position.
//
// Without its key, the archive shows no terms. But each leader begins with an empty entry, whose position depends only
// on its index and term.
func (s *Source) dropReplaced(archived func(archive.Position) bool) {
	has := func(e *raftpb.Entry) bool { return archived(archive.PositionOf(s.Origin, e)) }
	open := s.after(s.committed)
	i := sort.Search(len(open), func(i int) bool { return !has(open[i]) })
	if i == len(open) {
		return
	}
	shared := s.entry(open[i].GetIndex() - 1)
	if shared == nil || !has(shared) {
		return
	}
	for term := s.Term + 1; term <= s.Term+maxElections; term++ {
		if has(&raftpb.Entry{Index: open[i].Index, Term: &term}) {
			s.log = s.log[:len(s.log)-len(open[i:])]
			s.Index = shared.GetIndex()
			s.Term = shared.GetTerm()
			return
		}
	}
}
