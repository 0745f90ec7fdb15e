package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/pkg/advice"
)

// copyReported is how long a copy that no longer answers is reported.
const copyReported = day

// quarantinedCopies returns the endpoints that are quarantined, while the cluster has another process with their
// member's id.
func (e *exam) quarantinedCopies() (all []*member) {
	for _, a := range e.answers {
		self := newCluster(a.Description).self
		if known := e.byID(self.id); self.Report.GetAside() != "" && (known == nil || known.Report.GetAside() == "") {
			self.name = "the member at " + a.Endpoint
			all = append(all, self)
		}
	}
	return all
}

// markDisplaced finds the members at whose addresses a process is quarantined, such as a machine with an old disk.
func (c *cluster) markDisplaced(answers []Answer) {
	var urls []string
	for _, a := range answers {
		self := newCluster(a.Description).self
		if self.Report.GetAside() == "" || self.Report.OriginalUrl != "" {
			continue
		}
		own := self.Report.GetSetup().GetPeerUrls()
		if len(own) == 0 {
			own = self.Member.GetPeerURLs()
		}
		urls = append(urls, own...)
	}
	for _, reporter := range c.contestedBy(advice.ContestedByQuarantined) {
		urls = append(urls, reporter.Report.GetContestedConflict().GetOtherPeerUrl())
	}
	taken := func(u string) bool { return slices.Contains(urls, u) }
	for _, m := range c.members {
		m.displaced = m.displaced || m.Report == nil && slices.ContainsFunc(m.Member.GetPeerURLs(), taken)
	}
}

// contestedBy returns the members that report a contest of a kind.
func (c *cluster) contestedBy(kind advice.Kind) []*member {
	return c.those(func(m *member) bool { return m.contest().kind == kind })
}

// sides reports members that know of another cluster in the place of theirs.
func (e *exam) sides() {
	quarantined := false
	for _, m := range slices.Concat(e.members, e.quarantinedCopies()) {
		if m.Report.GetAside() != "" && m.Report.OriginalUrl == "" {
			quarantined = true
			// Two clusters that were bootstrapped with the same ids both have the report of that process.
			same := func(o *member) bool { return o.id == m.id && o.Report.GetAside() == m.Report.Aside }
			if !slices.ContainsFunc(e.apart, same) {
				e.quarantined(m)
			}
		}
	}
	// A quarantined member that has answered knows best what to do.
	if reporters := e.contestedBy(advice.ContestedByQuarantined); len(reporters) > 0 && !quarantined {
		e.quarantinedNearby(reporters[0])
	}
	if reporters := e.contestedBy(advice.ContestedByStranded); len(reporters) > 0 && !quarantined {
		e.strandedNearby(reporters[0])
	}
	if contested := e.contestedBy(advice.Contested); len(contested) > 0 {
		m := contested[0]
		e.add("place-contested", Urgent,
			fmt.Sprintf("%s knows of another cluster in the place of this one: %s", m.name, sentence(m.contest().reason)),
			"They do not both serve now. Clients that reach the wrong one read and write other data.",
			e.conflictSteps(advice.Contested, m)...)
	}
	if split := e.those(func(m *member) bool { return m.Report.GetSplit() != "" }); len(split) > 0 {
		// A namesake may be harmless, so it must not hide what another member knows.
		proven := slices.IndexFunc(split, func(m *member) bool { return !m.knowsNamesake() })
		e.split(split[max(proven, 0)])
	}
}

// copies reports members whose data directory is in use twice. Each of the two processes may be the one that says so.
func (e *exam) copies() {
	var reported []string
	for _, m := range slices.Concat(e.quarantinedCopies(), e.members) {
		if original := m.Report.GetOriginalUrl(); original != "" {
			c := &coorddpb.MemberCopy{PeerUrls: m.Report.GetSetup().GetPeerUrls(), DataDir: m.dataDir(), Runs: true}
			e.copied(Broken, cmp.Or(m.Member.GetName(), m.name), original, c)
			reported = append(reported, c.PeerUrls...)
		}
	}
	for _, m := range e.members {
		for _, c := range m.Report.GetCopies() {
			at := strings.Join(m.Member.GetPeerURLs(), ", ")
			switch {
			case slices.ContainsFunc(c.PeerUrls, func(u string) bool { return slices.Contains(reported, u) }):
			case c.Runs:
				e.copied(Urgent, m.name, at, c)
			case time.UnixMilli(m.Report.UnixMs).Sub(time.Unix(c.SeenUnix, 0)) < copyReported:
				e.copied(Advice, m.name, at, c)
			}
		}
	}
}

// copied adds the finding for the member at the address original, and its copy.
func (e *exam) copied(severity Severity, name, original string, c *coorddpb.MemberCopy) {
	at := strings.Join(c.PeerUrls, ", ")
	if at == original { // it has the flags of the original
		at = "another machine"
	}
	state := "stands aside"
	switch {
	case !c.Runs:
		state = "has answered within the last day, but does not now"
	case c.DataDir == "":
		state = "does not stand aside, so it may serve other data"
	}
	e.add("member-copied", severity,
		fmt.Sprintf("Two processes have the data of %s. The cluster uses the one at %s. The one at %s %s.", name, original, at, state),
		"A machine or its disk was copied. A copy that first starts while its member is down takes its place, so check which machine should be the member.",
		stepsFor(advice.QuarantinedCopy, advice.Conflict{DataDir: c.DataDir, Original: original, Copy: at})...)
}
