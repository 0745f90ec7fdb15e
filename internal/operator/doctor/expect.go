package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/base/keytext"
)

// outdatedExpect reports an --expect that was not raised when the cluster grew. An even number of voters may be a
// replacement in progress. The checks founding-flags and archive-few-founders report the more dangerous cases.
func (e *exam) outdatedExpect() {
	voters := len(e.voters())
	outdated := e.those(func(m *member) bool {
		s := m.Report.GetSetup()
		expect := int(s.GetFounders())
		return s.GetJoins() && e.quorum() <= expect && expect < voters && !m.archive().GetRestores()
	})
	if len(outdated) == 0 || voters%2 == 0 {
		return
	}
	e.add("join-outdated", Advice,
		fmt.Sprintf("The cluster has %d voters, but --expect is lower on %s.", voters, names(outdated)),
		fmt.Sprintf("If %d of them lost their disks and did not find the others in --join, they would bootstrap a "+
			"second, empty cluster.", outdated[0].Report.Setup.Founders),
		e.setForNextStart(outdated, fmt.Sprintf("--expect %d, and all voters in --join", voters)))
}

// setForNextStart returns the step that corrects settings with which members find their cluster. A member needs them
// when it starts without data, and that start reads them again.
func (e *exam) setForNextStart(list []*member, settings string) Step {
	return Step{
		Text: fmt.Sprintf("Change the settings of %s now: %s. The restart can wait, but this finding stays until then. "+
			"Before each restart, see which members may be restarted:", names(list), settings),
		Command: e.command("status"),
	}
}

// SettingsAfter returns a note with the values of --join and --expect that fit the members after a change. It
// returns "" if no member is known to have outdated values. newVoter is the id of an added member that will get a vote,
// or 0.
func SettingsAfter(before *coorddpb.DescribeResponse, after []*rpcpb.Member, newVoter uint64) string {
	c := newCluster(before)
	if c.unfinishedRebuild() != nil {
		return ""
	}
	var former, present, join []string
	for _, m := range c.members {
		former = append(former, hostPorts(m.Member.GetPeerURLs())...)
	}
	for _, m := range after {
		addresses := hostPorts(m.PeerURLs)
		present = append(present, addresses...)
		known := c.byID(m.ID)
		if !m.IsLearner || m.ID == newVoter || known != nil && known.Promoting {
			join = append(join, first(addresses)...)
		}
	}
	slices.Sort(join)

	var outdated []*member
	var newJoin, newExpect, keepsFormer bool
	for _, m := range c.members {
		s := m.Report.GetSetup()
		if !s.GetJoins() || !slices.ContainsFunc(after, func(a *rpcpb.Member) bool { return a.ID == m.id }) {
			continue
		}
		// A list without any stored address has other names for the members, such as one DNS name for all.
		own := hostPorts(s.Join)
		literal := slices.ContainsFunc(own, func(a string) bool { return slices.Contains(former, a) })
		lacks := slices.ContainsFunc(join, func(a string) bool { return !slices.Contains(own, a) })
		keeps := slices.ContainsFunc(own, func(a string) bool {
			return slices.Contains(former, a) && !slices.Contains(present, a)
		})
		wrongJoin := literal && lacks || keeps
		wrongExpect := s.Founders > 0 && int(s.Founders) != len(join)
		if wrongJoin || wrongExpect {
			outdated = append(outdated, m)
		}
		newJoin = newJoin || wrongJoin
		newExpect = newExpect || wrongExpect
		keepsFormer = keepsFormer || keeps
	}
	if len(outdated) == 0 {
		return ""
	}
	var flags []string
	if newJoin {
		flags = append(flags, keytext.Command("--join", strings.Join(join, ","))+" on all members")
	}
	if newExpect {
		flags = append(flags, fmt.Sprintf("--expect %d on all voters", len(join)))
	}
	note := fmt.Sprintf("the settings of %s no longer fit the members. Unless a further change follows, set %s. "+
		"The restarts can wait: a member that loses its disk starts with the new settings.",
		names(outdated), strings.Join(flags, " and "))
	if keepsFormer {
		note += " Until they restart, the members still contact the former address, so give it to no other cluster."
	}
	return note
}

func hostPorts(urls []string) (addresses []string) {
	for _, u := range urls {
		addresses = append(addresses, hostPort(u))
	}
	return addresses
}
