package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/pkg/keytext"
)

// This file has the steps for voters that differ without a majority. Any majority overwrites the data of the others,
// and both a start and a removal can create one. So the snapshots come first, and the order of the removals matters.

// NeedsHashes reports whether the findings for a description are more exact with [Answer.Hashes].
func NeedsHashes(d *coorddpb.DescribeResponse) bool {
	return slices.ContainsFunc(d.GetAlarms(), func(a *coorddpb.StoredAlarm) bool {
		return a.Type == "CORRUPT" && a.Compared && a.MemberId == 0
	})
}

// dataDiffer reports the alarm CORRUPT that names no member.
func (e *exam) dataDiffer() {
	var next []Step
	for _, m := range e.those(func(m *member) bool { return m.Report != nil && m.votes() }) {
		save := e.saveOwn(m.endpoint(), "member-"+hex(m.id)+".db")
		next = append(next, Step{"Before any change, save a snapshot of " + m.name + ":", save})
	}
	if down := e.those(func(m *member) bool { return m.Report == nil }); len(down) > 0 {
		next = append(next, Step{Text: "Copy the data directory of each member that is down (" + names(down) + "), " +
			"and then start it. Its answer can make a majority."})
	}
	next = append(next, Step{
		"If the alarm lasts, see which members differ, and choose the right ones as " +
			"docs/integrity.md#the-alarm-names-no-member-id-0 says:",
		e.command("endpoint", "hashkv", "--cluster"),
	})
	next = append(next, e.removalSteps()...)
	next = append(next, Step{
		"When all wrong members are removed, allow writes again, and bring each back with `coordd rejoin` " +
			"on its machine." + e.ifContainers(insteadOfRejoin("")) + " To allow writes:",
		e.command("alarm", "disarm"),
	})
	e.add("data-differ", Broken, "The members have different data, and no majority agrees.",
		"The cluster refuses writes, and reads depend on the member. "+
			"As soon as a majority agrees, it overwrites the data of the others, even if it is wrong.", next...)
}

// endpoint returns a list with one client URL of the member, or with a placeholder.
func (m *member) endpoint() []string {
	urls := m.Member.GetClientURLs()
	if len(urls) == 0 {
		return []string{"ENDPOINT_OF_" + hex(m.id)}
	}
	secure := slices.IndexFunc(urls, func(u string) bool { return strings.HasPrefix(u, "https://") })
	return []string{urls[max(secure, 0)]}
}

// removalSteps returns one step for each group of voters that may be right. If the groups are unknown, it returns the
// rule for the order instead.
func (e *exam) removalSteps() (steps []Step) {
	groups := e.agreeingVoters()
	if groups == nil {
		return []Step{{
			"Remove the wrong members one at a time while they run, and keep their data directories. " +
				"Each time, take one from the largest remaining group of wrong members that agree:",
			e.command("member", "remove", "WRONG_MEMBER"),
		}}
	}
	for i, right := range groups {
		var commands []string
		for _, m := range removalOrder(slices.Concat(groups[:i], groups[i+1:])) {
			words := []string{"member", "remove", m.argument(), "--if-exists", "--keep", right[0].argument()}
			commands = append(commands, e.at(right[0].endpoint(), words...))
		}
		steps = append(steps, Step{
			fmt.Sprintf("Only if the data of %s are right, remove the others in this order while they run. "+
				"If a removal fails, repeat the line after five seconds:", names(right)),
			strings.Join(commands, " && "),
		})
	}
	return steps
}

// agreeingVoters returns the voters, grouped by the hashes of their keys. It returns nil if a hash is missing, if the
// hashes cannot be compared, or if they do not explain the alarm.
func (e *exam) agreeingVoters() (groups [][]*member) {
	var base *rpcpb.HashKVResponse
	var sums []uint32
	for _, m := range e.voters() {
		var h *rpcpb.HashKVResponse
		for _, a := range e.answers {
			h = cmp.Or(h, a.Hashes[m.id])
		}
		base = cmp.Or(base, h)
		if h == nil || h.HashRevision != base.HashRevision || h.CompactRevision != base.CompactRevision {
			return nil
		}
		if !slices.Contains(sums, h.Hash) {
			sums = append(sums, h.Hash)
			groups = append(groups, nil)
		}
		i := slices.Index(sums, h.Hash)
		groups[i] = append(groups[i], m)
		if len(groups[i]) >= e.quorum() {
			return nil
		}
	}
	return groups
}

// removalOrder returns the members of the wrong groups so that each belongs to the largest group that is left at its
// turn. In this order, no wrong group ever becomes a majority.
func removalOrder(wrong [][]*member) (order []*member) {
	for size := len(slices.Concat(wrong...)); size > 0; size-- {
		for _, group := range wrong {
			if len(group) >= size {
				order = append(order, group[size-1])
			}
		}
	}
	return order
}

// CheckRemoval returns an error if the removal of a voter would let a group overwrite data that the operator has not
// given up. right is a member whose data the operator has chosen, or 0. Without that choice, only the data of the
// removed voter count as given up. If the voters differ and the hashes prove nothing, it returns a warning.
func CheckRemoval(a Answer, id, right uint64) (warning string, _ error) {
	if !NeedsHashes(a.Description) {
		return "", nil
	}
	e := &exam{cluster: newCluster(a.Description), answers: []Answer{a}}
	removed := e.byID(id)
	if removed == nil || !removed.votes() {
		return "", nil
	}
	groups := e.agreeingVoters()
	if groups == nil {
		return "the voters have had different data. If this removal gives some of them a majority, they overwrite " +
			"the data of the others. Keep all data directories, and run `coordd doctor`.", nil
	}
	var winners, losers []*member
	for _, group := range groups {
		rest := without(group, removed)
		switch {
		case 2*len(rest) > len(e.voters())-1:
			winners = rest
		case right != 0 || len(rest) == len(group):
			losers = append(losers, rest...)
		}
	}
	if len(winners) == 0 || len(losers) == 0 || slices.Contains(winners, e.byID(right)) {
		return "", nil
	}
	return "", errors.New(keytext.Printable(fmt.Sprintf("%s was not removed: the voters have different data, and %s "+
		"would become a majority and overwrite the data of %s. Run `coordd doctor` for a safe order. "+
		"Only if the data of %[2]s are right, set --keep %[4]s",
		removed.name, names(winners), names(losers), winners[0].argument())))
}
