package rebuild

// This file puts two clusters side by side, for an operator who must give up one. It does no I/O.

import (
	"slices"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/forming/lineage"
	"github.com/coordd/coordd/internal/forming/splitbrain"
	"github.com/coordd/coordd/member"
)

// sides describes the data of a source and of another cluster, in keys and times.
func sides(s *Source, other lineage.Profile) []string {
	return []string{
		"these data:   " + s.Profile().String(),
		"that cluster: " + other.String(),
	}
}

// beginning says which of two clusters has begun empty in the place of the other, as after lost disks. It only chooses
// the words of a refusal, see [splitbrain.BeganEmpty].
type beginning int

const (
	neitherIsYounger beginning = iota
	otherBeganEmpty
	ownBeganEmpty
)

// beginningOf compares a source with the cluster of a member.
func beginningOf(own *Source, other *peerpb.InfoResponse) beginning {
	switch {
	case own.Empty || lineage.Relate(own.lineage(), lineage.Of(other)) != lineage.Unrelated:
		return neitherIsYounger
	case splitbrain.BeganEmpty(other, own.asPeerInfo()):
		return otherBeganEmpty
	case splitbrain.BeganEmpty(own.asPeerInfo(), other):
		return ownBeganEmpty
	}
	return neitherIsYounger
}

// doubt returns a caveat for the statement that the cluster of s began empty, or "". A voter that has never started
// suggests an empty start, but the real cluster may also have run without one.
func (s *Source) doubt() string {
	if !slices.ContainsFunc(votersOf(s.members), func(m *member.Member) bool { return m.Name == "" }) {
		return ""
	}
	return absentVoterDoubt
}

// doubtOf is like [Source.doubt] for the cluster of another member. A cluster without writes needs no caveat.
func doubtOf(other *peerpb.InfoResponse) string {
	absent := func(m *rpcpb.Member) bool { return m.GetName() == "" && !m.GetIsLearner() }
	if other.Unused || !slices.ContainsFunc(other.Members, absent) {
		return ""
	}
	return absentVoterDoubt
}

const absentVoterDoubt = " (unless the real cluster had a voter that never started: check the keys)"

// asPeerInfo returns what a member with the data of s would say about their age and size.
func (s *Source) asPeerInfo() *peerpb.InfoResponse {
	info := &peerpb.InfoResponse{
		ClusterId:    uint64(s.cluster),
		MemberId:     uint64(s.id),
		Origin:       s.Origin,
		Predecessor:  s.record.Predecessor,
		AppliedIndex: s.Index,
		Revision:     s.Revision,
		Contents:     s.contents,
		Unused:       s.Empty,
		// An archive or a damaged source may have far more than it shows.
		Served: s.Kind != Archive && s.Problem == "",
	}
	for _, m := range s.members {
		info.Members = append(info.Members, &rpcpb.Member{
			ID:        uint64(m.ID),
			Name:      m.Name,
			PeerURLs:  m.PeerURLs,
			IsLearner: m.IsLearner,
		})
	}
	for _, id := range s.removed {
		info.Removed = append(info.Removed, uint64(id))
	}
	return info
}

// olderThan returns a source in whose place the cluster of a member has begun empty, or nil. If the operator has
// chosen a source, only that one counts, because the rebuild would bring no other data back.
func (f *facts) olderThan(p peer) *Source {
	i := slices.IndexFunc(f.sources, func(s *Source) bool {
		return (f.explicit == nil || s == f.explicit) && beginningOf(s, p.peerInfo) == otherBeganEmpty
	})
	if i < 0 {
		return nil
	}
	return f.sources[i]
}
