package splitbrain

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/cluster/lineage"
)

// soleMember returns the peer info of a member that is alone in its cluster.
func soleMember(cluster, origin, member uint64) *peerInfo {
	return &peerInfo{
		ClusterId: cluster,
		Origin:    origin,
		MemberId:  member,
		Members:   []*rpcpb.Member{{ID: member, Name: "m"}},
		Spans:     []*peerpb.Span{{Term: 2, First: 1, Last: 9}},
	}
}

// restoredFrom gives c a predecessor with one member.
func restoredFrom(origin, member uint64, c *peerInfo) *peerInfo {
	c.Predecessor = &peerpb.Predecessor{Origin: origin, Members: []*rpcpb.Member{{ID: member}}}
	return c
}

// Several facts can hold at once, above all while a cluster has no origin.
func TestRelationsOfTwoMembers(t *testing.T) {
	at, from := soleMember, restoredFrom
	forked := at(1, 7, 2)
	forked.Spans[0].Term = 3
	for name, c := range map[string]struct {
		own, other *peerInfo
		want       string
	}{
		"one cluster":              {at(1, 7, 1), at(1, 7, 2), "identity related side"},
		"level 1":                  {at(1, 0, 1), at(1, 0, 2), "identity related side"},
		"other has no origin yet":  {at(1, 7, 1), at(1, 0, 2), "identity related"},
		"own has no origin yet":    {at(1, 0, 1), at(1, 7, 2), "identity related side"},
		"fork":                     {at(1, 7, 1), forked, "identity related"},
		"wiped and begun anew":     {at(1, 7, 1), at(1, 8, 2), "related"},
		"stranger":                 {at(1, 7, 1), at(2, 8, 2), ""},
		"origin with another id":   {at(1, 7, 1), at(2, 7, 2), ""},
		"successor":                {at(1, 7, 1), from(7, 1, at(2, 8, 2)), "successor related"},
		"predecessor":              {from(7, 1, at(2, 8, 2)), at(1, 7, 1), "predecessor related"},
		"successor with the id":    {at(1, 7, 1), from(7, 1, at(1, 8, 2)), "successor related"},
		"successor without origin": {at(1, 7, 1), from(7, 1, at(1, 0, 2)), "identity successor related"},
		"successor at level 1":     {at(1, 0, 1), from(0, 1, at(2, 0, 2)), "successor related"},
		"the same with the id":     {at(1, 0, 1), from(0, 1, at(1, 0, 2)), "identity successor related side"},
		"successor of a stranger":  {at(1, 7, 1), from(6, 1, at(2, 8, 2)), ""},
		"one restored cluster":     {from(7, 1, at(2, 8, 2)), from(7, 1, at(2, 8, 3)), "identity sibling related side"},
		"siblings":                 {from(7, 1, at(2, 8, 2)), from(7, 1, at(3, 9, 3)), "sibling related"},
		"siblings from level 1":    {from(0, 1, at(2, 8, 2)), from(0, 1, at(3, 9, 3)), "sibling related"},
		"siblings, other members":  {from(7, 1, at(2, 8, 2)), from(7, 4, at(3, 9, 3)), "sibling related"},
		"strangers from level 1":   {from(0, 1, at(2, 8, 2)), from(0, 4, at(3, 9, 3)), ""},
	} {
		var got []string
		note := func(fact string, holds bool) {
			if holds {
				got = append(got, fact)
			}
		}
		note("identity", sameIdentity(c.own, c.other))
		note("successor", succeeds(c.other, c.own))
		note("predecessor", succeeds(c.own, c.other))
		note("sibling", samePredecessor(c.own, c.other))
		note("related", related(c.own, c.other))
		stopped := Former{Identity: identityOf(c.own), spans: lineage.SpansOf(c.own)}
		note("side", stopped.CheckSameSide(c.other) == nil)
		if got := strings.Join(got, " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
