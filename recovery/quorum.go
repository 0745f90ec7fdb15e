package recovery

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/internal/forming/splitbrain"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/vfs"
)

// places has the names and the directories or addresses of members.
type places map[member.ID]string

func (p places) String() string { return strings.Join(slices.Sorted(maps.Values(p)), ", ") }

// majority reports whether more than half of the voters are in p.
func (p places) majority(voters []*member.Member) bool {
	n := 0
	for _, m := range voters {
		if p[m.ID] != "" {
			n++
		}
	}
	return 2*n > len(voters)
}

// checkQuorum returns an error if the old cluster can have a quorum again, if a member that runs has writes that the
// new cluster would lack, or if either is not known.
//
// Raft uses a change of the members only when it knows that the change is committed. Until then, it takes a majority
// of the voters before the change to elect a leader, and a majority of those after it to continue. Only the last
// change in a log can be in that state, because a leader proposes one at a time.
func checkQuorum(ctx context.Context, port *ask.Port, sources []*source, d *data) error {
	sources = slices.DeleteFunc(slices.Clone(sources), func(s *source) bool {
		return splitbrain.Barred(vfs.OS(), s.files)
	})
	electors := d.electors(sources)
	voters := d.Voters
	there := places{}
	var absent []*member.Member
	leaving := slices.DeleteFunc(slices.Clone(electors), func(m *member.Member) bool { return has(voters, m.ID) })
	for _, m := range slices.Concat(voters, leaving) {
		// Several directories may be copies of one member.
		if i := slices.IndexFunc(sources, func(s *source) bool { return s.id == m.ID }); i >= 0 {
			there[m.ID] = fmt.Sprintf("%s in %s", Label(m), sources[i].dir)
		} else if has(d.Absent, m.ID) || has(leaving, m.ID) {
			absent = append(absent, m)
		}
	}
	running := probe(ctx, port, slices.Concat(absent, d.AbsentLearners), d.newest)
	maps.Copy(there, running[available])
	maps.Copy(there, running[ahead])
	possible := maps.Clone(there)
	maps.Copy(possible, running[unclear])
	isPossible := func(m *member.Member) bool { return possible[m.ID] != "" }
	isUnclearReplica := func(m *member.Member) bool { return m.IsReplica && running[unclear][m.ID] != "" }
	switch {
	case ctx.Err() != nil: // the members had no time to answer
		return context.Cause(ctx)
	case there.majority(voters) && there.majority(electors):
		start := fmt.Sprintf("at least %d of its %d members", len(voters)/2+1, len(voters))
		if len(electors) != len(voters) {
			start = "all available members, because a change of the members is unfinished"
		}
		return fmt.Errorf("the cluster can have a quorum again without losing anything: start %s. Available are %s. "+
			"If a restored cluster has served in its place, the revision would fall: "+
			"name a stopped member of that cluster with --instead-of",
			start, there)
	case possible.majority(voters) && possible.majority(electors):
		return fmt.Errorf("cannot tell whether the cluster can have a quorum again: "+
			"%s may have data, but this command gets no answer there, "+
			"as with TLS (see --secret-file) or a process that hangs. "+
			"If the logs there report data, start this member instead. "+
			"Otherwise stop those members, and repeat the command",
			running[unclear])
	case possible.majority(voters) && slices.ContainsFunc(d.Absent, isPossible):
		return fmt.Errorf("the last change of the members may be unfinished, "+
			"and only a running member can know: of %s, "+
			"stop those that run, and name their data directories with --from", possible)
	case len(running[ahead]) > 0:
		return fmt.Errorf("other members have newer data than %s: stop %s, and name their data directories with --from",
			d.From, running[ahead])
	case slices.ContainsFunc(d.AbsentLearners, isUnclearReplica):
		return fmt.Errorf("other members may have newer data than %s, but this command gets no answer there, "+
			"as with TLS: stop %s, and name their data directories with --from", d.From, running[unclear])
	}
	return nil
}

// electors returns the voters that elect a leader when the sources start. What counts is the commit index of the
// voters with the most advanced log: they vote for no member that is behind them, and votes have no commit index.
func (d *data) electors(sources []*source) []*member.Member {
	if d.changed == 0 {
		return d.Voters
	}
	for _, s := range sources {
		ahead := func(o *source) bool { return has(d.Voters, o.id) && o.compare(s) > 0 }
		if s.committed >= d.changed && has(d.Voters, s.id) && !slices.ContainsFunc(sources, ahead) {
			return d.Voters
		}
	}
	return d.former
}

func has(members []*member.Member, id member.ID) bool {
	return slices.ContainsFunc(members, func(m *member.Member) bool { return m.ID == id })
}
