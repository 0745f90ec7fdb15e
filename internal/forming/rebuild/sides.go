package rebuild

// This file puts two clusters side by side, for an operator who must give up one. It does no I/O.

import (
	"slices"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/forming/lineage"
)

// sides describes the data of a source and of another cluster, in keys and times.
func sides(s *Source, other lineage.Profile) []string {
	return []string{
		"these data:   " + s.Profile().String(),
		"that cluster: " + other.String(),
	}
}

// beginning says which of two clusters has begun empty in the place of the other, as after lost disks. It rests on
// clocks, so it only chooses the words of a refusal.
type beginning int

const (
	neitherIsYounger beginning = iota
	otherBeganEmpty
	ownBeganEmpty
)

// beginningOf compares a source with the cluster of a member.
func beginningOf(own *Source, other *peerpb.InfoResponse) beginning {
	theirs := lineage.ProfileOf(other)
	switch {
	case own.Empty || lineage.Relate(own.lineage(), lineage.Of(other)) != lineage.Unrelated:
		return neitherIsYounger
	case other.GetUnused() || theirs.BeganEmptyAfter(own.Profile()):
		return otherBeganEmpty
	case own.Profile().BeganEmptyAfter(theirs):
		return ownBeganEmpty
	}
	return neitherIsYounger
}

// olderThan returns a source in whose place the cluster of a member has begun empty, or nil.
func (f *facts) olderThan(p peer) *Source {
	i := slices.IndexFunc(f.sources, func(s *Source) bool { return beginningOf(s, p.peerInfo) == otherBeganEmpty })
	if i < 0 {
		return nil
	}
	return f.sources[i]
}
