package mutation

// lineMutations returns bugs in the choice among the lines of an archive.
func lineMutations() []Mutation {
	const descent, refresh = "internal/backup/archive/descent.go", "internal/backup/archive/refresh.go"
	return []Mutation{
		{"lines-overlook-late-writes", descent,
			"c.lastWrite(ctx, p).index > x.at.Index",
			"c.lastWrite(ctx, p).index == 0"},
		{"lines-keep-claims-against-a-choice", descent,
			"won = x.turn",
			"won = 0"},
		{"lines-keep-the-earlier-copy-a-rival", "internal/backup/archive/claims.go",
			"passed = c.earlierCopies(b)",
			"passed = nil"},
		{"lines-take-a-recovery-for-a-restore", "internal/backup/archive/claims.go",
			"return c.hasOwnData(ctx, p, b.Parent)",
			"return p == nil"},
		{"lines-take-any-line-for-an-earlier-copy", refresh,
			"c.source(p.End().Origin) != b.Parent",
			"p.End().Origin == 0"},
		{"lines-yield-to-the-wrong-snapshot", refresh,
			"c.source(p.End().Origin) != b.Parent",
			"c.source(p.End().Origin) == 0"},
		{"lines-take-data-of-etcd-for-an-empty-start", "internal/backup/archive/claims.go",
			"p.Bases[0].Revision > emptyRevision",
			"p.Bases[0].Revision < emptyRevision"},
		{"lines-overlook-writes-before-a-late-note", refresh,
			" || b.Began.precedes(p)",
			""},
		{"lines-overrule-writes-after-the-command", "internal/backup/archive/overrule.go",
			"slices.ContainsFunc(later.Periods, decided.precedes)",
			"len(later.Periods) == 0"},
	}
}
