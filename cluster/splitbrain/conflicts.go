package splitbrain

import (
	"cmp"
	"slices"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/cluster/lineage"
)

// contest is our side and a conflicting cluster. The other cluster has only the answers that count.
type contest struct {
	facts
	own   clusterView
	other conflictingCluster
	them  answer // the representative of the other cluster
	empty bool   // clients have changed the other cluster, and never our side
}

// rule is one way to end a contest.
type rule struct {
	name    string // the title of its item in the package comment
	applies func(contest) bool
	result  func(contest) decision
}

// rules end a contest. The first one that applies decides, and the last one always applies.
var rules = []rule{
	// The later choice of an operator is unknown, and only one side may serve.
	{"chosen twice", func(c contest) bool {
		return c.overrules(c.other.id) && c.starting() && c.otherServes() && c.other.has(c.overruledBy)
	}, waits("each was chosen with coordd overrule, so this member waits while the other cluster serves")},

	// An operator knows more than a member.
	{"chosen", func(c contest) bool { return c.overrules(c.other.id) }, contest.continues},

	// The disks of our side are late, and a successor has served in their place. It may be down now.
	{"address taken", func(c contest) bool { return c.them.Noted && c.starting() && !c.outlived() }, contest.quarantines},

	// Our side has served beside that successor. It may be a drill, so it must not stop ours.
	{"address shared", func(c contest) bool { return c.them.Noted }, contest.alarms},

	// Our side has nothing that the other cluster lacks.
	{"unwritten", func(c contest) bool {
		losesNothing := c.empty || stale(c.self, c.them.Info, c.other.id)
		otherCanServe := c.otherServes() || c.other.quorum(takesPart)
		return losesNothing && (c.starting() || otherCanServe)
	}, contest.quarantines},

	// The other cluster sits at so many of our addresses that our side cannot have a quorum.
	{"outnumbered", func(c contest) bool {
		ours := voters(c.self)
		return c.otherServes() && !c.own.has(hasLeader) && 2*c.other.count(ours, occupies) >= len(ours)
	}, contest.quarantines},

	// Our side has begun in the place of a few members of the other cluster, which works without them.
	{"intruder", func(c contest) bool { return c.otherServes() && intrudes(c.self, c.them.Info, c.other.id) }, contest.quarantines},

	// The other cluster is quarantined by the rule "unwritten".
	{"other unwritten", func(c contest) bool {
		return !c.other.has(used) && c.own.has(used) || stale(c.them.Info, c.self, c.other.id)
	}, contest.warns},

	// Nobody has ordered the other cluster to replace our side, so it must not win by booting first.
	{"no successor", func(c contest) bool {
		bootstrappedAnew := c.other.id.Fork == 0 && !c.other.has(ofSuccessor) && !succeeds(c.self, c.them.Info)
		return intrudes(c.them.Info, c.self, c.other.id) || bootstrappedAnew && !within(c.self, c.them.Info, anyName)
	}, contest.continues},

	// No client depends on our side yet.
	{"starts late", func(c contest) bool { return c.starting() && (c.otherServes() || c.successor()) }, contest.quarantines},

	// An operator has replaced our side, which has not worked since. During the alarm, an election must not choose
	// a side.
	{"replaced", func(c contest) bool {
		alarmed := c.own.has(func(a answer) bool { return a.Info.Split })
		return c.otherServes() && c.successor() && !c.own.works() && !alarmed
	}, contest.quarantines},

	// Of two sides that start together, one waits.
	{"start together", func(c contest) bool {
		canServe := c.other.has(hasLeader) || c.other.quorum(takesPart)
		first := c.other.has(hasLeader) ||
			c.other.has(served) ||
			succeeds(c.self, c.them.Info) ||
			precedes(c.them.Info, c.self)
		return c.starting() && canServe && first
	}, waits("this member waits to see whether the other cluster serves")},

	// Clients depend on both sides, or the other cluster cannot serve.
	{"both serve", func(contest) bool { return true }, contest.continues},
}

// against decides between our side and a conflicting cluster.
func (f facts) against(own clusterView, r conflictingCluster) decision {
	c := contest{
		facts: f,
		own:   own,
		other: r,
		empty: !own.has(used) && r.has(used),
	}
	notice := f.noticeOf(r.representative(), r.id)
	c.other.clusterView = slices.DeleteFunc(slices.Clone(r.clusterView), func(a answer) bool {
		return a.Info.Aside || !c.empty && !f.evidence(a)
	})
	if len(c.other.clusterView) == 0 {
		return notice
	}
	c.them = c.other.representative()
	return rules[slices.IndexFunc(rules, func(r rule) bool { return r.applies(c) })].result(c)
}

// starting reports whether no member of our side has had a leader since its start.
func (c contest) starting() bool { return !c.own.has(hasLeader) && !c.own.has(served) }

// otherServes reports whether the other cluster has confirmed a leader.
func (c contest) otherServes() bool { return c.other.has(confirmed) }

// successor reports whether the other cluster has begun with our data.
func (c contest) successor() bool {
	return c.other.has(func(a answer) bool { return succeeds(a.Info, c.self) })
}

// outlived reports whether the archive shows that our side has had a quorum after the other cluster had begun.
func (c contest) outlived() bool {
	s, _ := c.noted(c.other.id.Origin)
	return s.Outlived
}

// alarms lets our side serve with the alarm, although nobody knows whether the other cluster still serves.
func (c contest) alarms() decision {
	if _, noted := c.noted(c.other.id.Origin); !noted || !c.own.has(served) {
		return decision{}
	}
	return decision{split: c.sharedWith(c.them)}
}

func (c contest) quarantines() decision {
	return decision{verdict: Quarantine, conflict: &c.them, reason: c.quarantinedFor(c.them, c.other.id)}
}

// warns lets our side serve, with a warning in the log but without the alarm.
func (c contest) warns() decision {
	return decision{notice: c.contestedBy(c.them, c.other.id), contested: true}
}

// continues lets our side serve, with the alarm if the other cluster serves, too. An election of the other cluster does
// not end the alarm.
func (c contest) continues() decision {
	electsDuringAlarm := c.self.Split && c.other.quorum(served)
	if c.own.has(served) && (c.otherServes() || electsDuringAlarm) {
		return decision{split: c.splitBy(c.them, c.other.id)}
	}
	return c.warns()
}

func waits(why string) func(contest) decision {
	return func(c contest) decision {
		return decision{verdict: Wait, reason: waitsFor(c.describeBoth(c.them, c.other.id) + "; " + why)}
	}
}

// stale reports whether a is an old copy of the only voter of the cluster of b, and has not been written to.
func stale(a, b *peerInfo, id sideID) bool {
	return id.Fork != 0 && a.Idle && a.Changes < b.Changes && len(voters(a)) == 1
}

// intrudes reports whether the cluster of a consists of a minority of the voters of b, by names and addresses, and
// is no successor. That happens if their machines were wiped and bootstrapped anew, or have returned to a time before b
// had grown.
func intrudes(a, b *peerInfo, id sideID) bool {
	forkedFromOldCopies := id.Fork != 0 && a.Changes < b.Changes
	bootstrappedAnew := id.Fork == 0 && !isSuccessor(a) && !succeeds(b, a)
	if !forkedFromOldCopies && !bootstrappedAnew {
		return false
	}
	return within(a, b, func(ours, theirs string) bool { return ours == theirs })
}

// within reports whether all voters of a are at the addresses of a minority of the voters of b, whose names match.
// A member gets its name when it runs, so an address that b has only listed does not count.
func within(a, b *peerInfo, match func(ours, theirs string) bool) bool {
	ours, theirs := voters(a), voters(b)
	outside := func(m *rpcpb.Member) bool {
		return !slices.ContainsFunc(theirs, func(o *rpcpb.Member) bool {
			return o.GetName() != "" && match(m.GetName(), o.GetName()) && overlap(o.GetPeerURLs(), m.GetPeerURLs())
		})
	}
	return len(ours) > 0 && 2*len(ours) < len(theirs) && !slices.ContainsFunc(ours, outside)
}

func anyName(string, string) bool { return true }

// precedes reports whether the side of a goes first if it starts together with that of b.
func precedes(a, b *peerInfo) bool {
	return cmp.Or(cmp.Compare(len(voters(a)), len(voters(b))), cmp.Compare(a.Origin, b.Origin),
		cmp.Compare(a.ClusterId, b.ClusterId), cmp.Compare(a.Changes, b.Changes)) > 0
}

// overrules reports whether an operator has chosen our side over another, which may have had no origin then. The
// archive shows only the origin of a side.
func (f facts) overrules(id sideID) bool {
	if id.Cluster == 0 {
		return slices.ContainsFunc(f.overruled, func(o sideID) bool { return o.Origin == id.Origin })
	}
	chosenWithoutOrigin := id.Cluster != f.self.ClusterId && slices.Contains(f.overruled, sideID{Cluster: id.Cluster})
	return slices.Contains(f.overruled, id) || chosenWithoutOrigin
}

// overruledBy reports whether an operator has chosen the side of an answer over ours.
func (f facts) overruledBy(a answer) bool {
	return slices.ContainsFunc(a.Info.Overruled, func(s *peerpb.Side) bool {
		return lineage.Of(f.self).Matches(lineage.Cluster{ID: s.GetClusterId(), Origin: s.GetOrigin()})
	})
}

// remembered decides whether this member stays quarantined for the conflicting cluster in its record.
func (f facts) remembered(own clusterView) decision {
	id, _ := f.sideOf(f.conflict.Info)
	other := conflictingCluster{id, clusterView{*f.conflict}}
	// A side that was never written to also yields to an answer that is no evidence. A write ends that.
	writtenWithoutEvidence := own.has(used) && !f.evidence(*f.conflict)
	// A side that has just started cannot tell yet whether it would win.
	started := own.has(served) || own.has(hasLeader)
	switch {
	case f.overrules(id):
	case id.Fork == 0 && f.replacedMostVoters(own, f.conflict.Info):
	case writtenWithoutEvidence:
	case started && f.against(own, other).verdict != Quarantine:
	default:
		return decision{verdict: Quarantine, conflict: f.conflict, reason: f.quarantinedFor(*f.conflict, id)}
	}
	return decision{}
}

// replacedMostVoters reports whether members of our side with data have the addresses of most voters of another
// cluster. This member alone is no proof against a cluster of one voter.
func (f facts) replacedMostVoters(own clusterView, other *peerInfo) bool {
	theirs := voters(other)
	replaced := own.count(theirs, func(m *rpcpb.Member, a answer) bool {
		return occupies(m, a) && used(a) && (a.Info != f.self || len(theirs) > 1)
	})
	return 2*replaced > len(theirs)
}
