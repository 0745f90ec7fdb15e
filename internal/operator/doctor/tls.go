package doctor

import (
	"fmt"
	"slices"
)

const noRestart = "Open connections stay open, but a restarted member may be unable to reconnect."

// failedHandshakes returns the members at both ends of the new connections that fail, and one example.
func (c *cluster) failedHandshakes() (ends []*member, example string) {
	fails := func(from, to *member) string { return from.link(to).GetHandshakeError() }
	for _, m := range c.members {
		if slices.ContainsFunc(c.members, func(o *member) bool { return fails(m, o)+fails(o, m) != "" }) {
			ends = append(ends, m)
		}
		for _, o := range c.members {
			if example == "" && fails(m, o) != "" {
				example = fmt.Sprintf("%s cannot connect to %s %s", m.name, o.name, failure(o, fails(m, o)))
			}
		}
	}
	return ends, example
}

// wouldReturn reports whether the TLS of a member is not known to fail after a restart.
func (c *cluster) wouldReturn(m *member) bool {
	ends, _ := c.failedHandshakes()
	return !slices.Contains(ends, m) && m.Report.GetSetup().GetTlsError() == ""
}

// restartFaults returns the faults of TLS that would show only after a restart.
func (c *cluster) restartFaults() (all []Fault) {
	if ends, example := c.failedHandshakes(); len(ends) > 0 {
		all = append(all, newFault("tls-fails", ends,
			fmt.Sprintf("With the current certificates, new connections fail among %s. For example, %s", names(ends), example), noRestart))
	}
	for _, m := range c.members {
		if why := m.Report.GetSetup().GetTlsError(); why != "" {
			all = append(all, newFault("tls-files-invalid", []*member{m},
				fmt.Sprintf("%s cannot use its TLS files: %s", m.name, sentence(why)), "It keeps their last valid content, but would not start again."))
		}
	}
	return all
}

// handshakes reports members that would not return from a restart.
func (e *exam) handshakes() {
	for _, f := range e.restartFaults() {
		e.add(f.Check, Urgent, f.Evidence, f.Response, Step{Text: "Correct the files that have changed, or put the old ones back. " +
			"Members read them without a restart. Their logs name the refused certificate (docs/tls.md#find-out-what-is-wrong)."}, e.again())
	}
}
