package mutation

// innocentMutations returns bugs by which a safeguard fires at a correct operation. The drills must find each of them.
func innocentMutations() []Mutation {
	const claims = "cluster/splitbrain/claims.go"
	return []Mutation{
		{"drill-innocent-rival-at-any-former-address", claims,
			"|| f.sharesPast(a)",
			"|| related(f.self, c) && slices.ContainsFunc(f.self.Predecessor.GetMembers(), func(m *rpcpb.Member) bool { return occupies(m, a) })"},
		{"drill-innocent-predecessor-keeps-its-former-addresses", claims,
			"(listsUs || unchanged)",
			"(listsUs || unchanged || succeeds(f.self, a.Info))"},
		{"drill-innocent-namesake-is-a-rival", claims,
			"isSuccessor(c) && doubledBy(",
			"doubledBy("},
	}
}
