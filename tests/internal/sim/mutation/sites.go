package mutation

// siteMutations returns bugs of replicas and of the priorities of voters.
func siteMutations() []Mutation {
	return []Mutation{
		{"sites-count-a-replica-for-reads", "raftnode/reads.go",
			"		!slices.Contains(n.loop.pairs, from) || !slices",
			"		!slices"},
		{"sites-promote-a-replica", "server/membership/changes.go",
			"			if !m.AutoPromote || !m.Started() {",
			"			if !m.AutoPromote && !m.IsReplica || !m.Started() {"},
		{"sites-follow-a-lost-leader", "raftnode/behind.go",
			"!n.loop.learner && (",
			"("},
		{"sites-never-lag", "server/health/lag.go",
			"p.lagging.Store(err != nil)",
			"p.lagging.Store(false)"},
		{"sites-prefer-the-lowest", "server/grayfailure.go",
			"int64(n.cfg.LeaderPriority)",
			"-int64(n.cfg.LeaderPriority)"},
	}
}
