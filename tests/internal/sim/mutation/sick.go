package mutation

// sickMutations returns bugs in the response to a sick member or link.
func sickMutations() []Mutation {
	const dir = "server/leader/"
	return []Mutation{
		{"sick-measure-no-flush", dir + "grayfailure_percentile.go", "f.p67.add(took, ", "f.p67.add(0, "},
		{"sick-return-to-a-slow-voter", dir + "grayfailure_rule.go", "!w.slow(theirs, ", "!w.slow(0, "},
		{"sick-keep-a-cured-symptom", dir + "grayfailure_tracker.go", "> s.linger(", "> 100*s.linger("},
		{"sick-wait-for-a-silent-leader", dir + "grayfailure_loop.go", "const silentPulses = ", "const silentPulses = 10 * "},
		{"sick-suspect-alone", dir + "grayfailure_rule.go", "n >= w.quorum", "n >= 1"},
		{"sick-ignore-a-broken-link", dir + "grayfailure_rule.go", "v.reach() > self.reach()", "v.reach() < 0"},
		{"sick-keep-clients-when-cut-off", "server/health.go", "s.Contact = n.monitor.Contact()", "_ = n.monitor.Contact()"},
		{"sick-move-without-a-limit", dir + "grayfailure_history.go", "< flapLimit", "< maxMoves"},
		{"sick-suspect-after-a-pause", dir + "grayfailure_loop.go", "l.awake = now", "l.awake = time.Time{}"},
	}
}
