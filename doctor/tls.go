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

// sharedAuthority reports peer ports that cannot tell some certificates of clients from those of members. Without
// authentication, clients may do everything anyway.
func (e *exam) sharedAuthority() {
	open := e.those(func(m *member) bool { return m.Report.GetSetup().GetClientsPassAsMembers() })
	if len(open) == 0 {
		return
	}
	severity := Advice
	if e.AuthEnabled {
		severity = Urgent
	}
	restart := e.restart(open, "with all these names in --peer-cert-allowed-cn, separated by commas")
	e.add("clients-pass-as-members", severity,
		fmt.Sprintf("The peer port of %s trusts a CA of clients, and allows any name.", names(open)),
		"A client whose certificate has the key usage serverAuth, or names a host, can act as a member there. "+
			"It can then read and change all data, whatever its roles permit.",
		Step{paragraph("For each member, take the common name (CN) in --peer-cert-file, or in --peer-client-cert-file if "+
			"that is set.", e.subjects(), restart.Text), restart.Command},
		Step{Text: "If a client has one of these names, give the members a CA of their own instead (SECURITY.md)."})
}

// subjects returns sentences about the certificates that the members have reported as their own, or "".
func (c *cluster) subjects() string {
	var all []string
	for _, m := range c.members {
		for _, cert := range m.Report.GetSetup().GetCertificates() {
			if text := fmt.Sprintf("%s has %q in %s.", m.name, cert.Subject, cert.File); !cert.Authority && !slices.Contains(all, text) {
				all = append(all, text)
			}
		}
	}
	return paragraph(all...)
}
