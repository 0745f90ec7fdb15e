package doctor

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/coordd/coordd/pkg/dial"
	"github.com/coordd/coordd/protocol/errtext"
)

// outage is a running member with its failed connections. One fault, such as a firewall, breaks
// several of them. A member that gets no answers on open connections has an outage without any.
type outage struct {
	c    *cluster
	m    *member
	from []*member // cannot connect to m
	to   []*member // m cannot connect to them
}

// cannotDial reports whether m says that it has opened no connection to another member.
func (m *member) cannotDial(to *member) bool { return m.misses(to) || m.link(to).GetReversed() }

// fails reports whether a member has no working connection of its own to another one.
func (c *cluster) fails(from, to *member) bool {
	return from.cannotDial(to) && !from.connects(to) || linkDown(c.symptoms, from, to) && !to.cannotDial(from)
}

// connects reports whether m has no connection to another member, and may only lack it because one of them has just started.
func (m *member) connects(to *member) bool {
	young := func(x *member) bool { return x.Report != nil && millis(x.Report.UptimeMs) < lasting }
	return m.cannotDial(to) && (young(m) || young(to)) && !errtext.AboutTLS(m.link(to).Error)
}

// outages groups the failed connections. The member with the most is the likely cause, and takes
// all of its own.
func (c *cluster) outages() (all []outage) {
	left := c.those(func(m *member) bool { return m.Report.GetAside() == "" && (m.Report != nil || len(c.reachedBy(m)) > 0) })
	for len(left) > 0 {
		var candidates []outage
		for _, m := range left {
			candidates = append(candidates, outage{c, m,
				c.those(func(o *member) bool { return slices.Contains(left, o) && c.fails(o, m) }),
				c.those(func(o *member) bool { return slices.Contains(left, o) && c.fails(m, o) })})
		}
		worst := slices.MaxFunc(candidates, func(a, b outage) int {
			return cmp.Or(cmp.Compare(len(a.from)+len(a.to), len(b.from)+len(b.to)), cmp.Compare(len(a.from), len(b.from)))
		})
		if len(worst.others()) == 0 {
			break
		}
		all, left = append(all, worst), without(left, worst.m)
	}
	for _, m := range left {
		named := func(o outage) bool { return slices.Contains(o.suspects(), m) }
		if c.cutOff(m) && !slices.ContainsFunc(all, named) {
			all = append(all, outage{c: c, m: m})
		}
	}
	return all
}

// cutOff reports whether m sends its clients away although the cluster serves, and neither its
// disk nor a catch-up is the reason.
func (c *cluster) cutOff(m *member) bool {
	return m.Report.GetCutOff() != "" && m.Report.HangingDisk == "" && c.serves() && (c.catchUp(m) == nil || !c.follows(m))
}

// others returns the members at the other ends.
func (o outage) others() []*member {
	return o.c.those(func(m *member) bool { return slices.Contains(o.from, m) || slices.Contains(o.to, m) })
}

// suspects returns both ends of a single link, or else the member that all links have in common.
func (o outage) suspects() []*member {
	if others := o.others(); len(others) == 1 {
		return []*member{o.m, others[0]}
	}
	return []*member{o.m}
}

// bridged reports whether each of the links works through a connection in the other direction.
func (o outage) bridged() bool {
	return len(o.others()) > 0 && !slices.ContainsFunc(o.others(), func(m *member) bool { return o.c.parted(o.m, m) })
}

// linkError returns why the connection from m to another member fails.
func (m *member) linkError(to *member) string {
	if !m.cannotDial(to) {
		return "its messages get no answer"
	}
	return cmp.Or(m.link(to).Error, "the connection is not open yet")
}

func (o outage) fault() Fault {
	check, name := "member-unreachable", o.m.name
	var seen, response []string
	if len(o.from) > 0 {
		seen = append(seen, fmt.Sprintf("%s runs, but %s cannot reach it %s", name, names(o.from), failure(o.m, o.from[0].linkError(o.m))))
	}
	if len(o.to) > 0 {
		whom := names(o.to)
		if len(o.to) > 1 {
			whom += ", for example"
		}
		seen = append(seen, fmt.Sprintf("%s cannot reach %s %s", name, whom, failure(o.to[0], o.m.linkError(o.to[0]))))
	}
	if len(seen) == 0 {
		check, seen = "member-cut-off", []string{fmt.Sprintf("%s leads, but %s reports: %s", o.c.leader.name, name, sentence(o.m.Report.CutOff))}
	}
	if o.bridged() {
		response = append(response, "The members use the connections in the other direction instead.")
	}
	for _, m := range o.suspects() {
		if o.c.cutOff(m) {
			response = append(response, m.name+" sends its clients to the other members.")
		}
	}
	return newFault(check, o.suspects(), paragraph(seen...), append(response, o.c.moved(o.suspects()...), o.c.passedOver(o.suspects()))...)
}

// links reports running members that others cannot reach, or that get no answers from the leader.
func (e *exam) links() {
	for _, o := range e.outages() {
		means := "The cluster keeps serving as long as a majority reaches the leader. It may tolerate fewer failures."
		if o.bridged() {
			means = "That suffices for clients. But joining, a takeover, and the checks for copies and split clusters need both directions."
		}
		var next string
		switch {
		case len(o.from) > 0:
			next = e.linkAdvice(o.from[0].linkError(o.m), o.from[0], o.m)
		case len(o.to) > 0:
			next = e.linkAdvice(o.m.linkError(o.to[0]), o.m, o.to[0])
		default:
			next = fmt.Sprintf("Check the network between %s and %s in both directions, and read their logs.", o.m.name, e.leader.name)
		}
		f := o.fault()
		e.add(f.Check, Urgent, f.Evidence, paragraph(f.Response, means), Step{Text: next}, e.again())
	}
}

// linkAdvice returns what to do about the error of a connection.
func (c *cluster) linkAdvice(why string, from, to *member) string {
	switch {
	case errtext.SecretsDiffer(why):
		return c.secretAdvice(why, from, to)
	case errtext.AboutTLS(why):
		return fmt.Sprintf("Correct the peer certificates and CAs of %s and %s (docs/tls.md). "+
			"Members read changed files without a restart. "+
			"Also check --peer-cert-allowed-cn, which takes effect only after a restart.", from.name, to.name)
	case from.lookup().Took >= dial.Slow && !errtext.Refused(why):
		return fmt.Sprintf("DNS is slow on the machine of %s: fix that first. Then check the route and the firewalls to %s.", from.name, to.name)
	case errtext.LookupFailed(why):
		return fmt.Sprintf("Make the host name in that address resolve on the machine of %s.", from.name)
	case errtext.Refused(why):
		return fmt.Sprintf("Check that --listen-peer-urls of %s includes that address, and that no firewall rejects %s.", to.name, from.name)
	}
	return fmt.Sprintf("Check the route and the firewalls from the machine of %s to the peer URL of %s.", from.name, to.name)
}
