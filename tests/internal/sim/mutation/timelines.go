package mutation

// timelineMutations returns bugs in the choice among the timelines of an archive.
func timelineMutations() []Mutation {
	const descent, refresh = "archive/descent.go", "archive/refresh.go"
	return []Mutation{
		{"timelines-overlook-late-writes", descent,
			"c.lastWrite(ctx, w).index > x.at.Index",
			"c.lastWrite(ctx, w).index == 0"},
		{"timelines-keep-claims-against-a-choice", descent,
			"won = x.turn",
			"won = 0"},
		{"timelines-keep-the-earlier-copy-a-rival", "archive/claims.go",
			"passed = c.earlierCopies(b)",
			"passed = nil"},
		{"timelines-take-a-recovery-for-a-restore", "archive/claims.go",
			"return c.hasOwnData(ctx, w, b.Parent)",
			"return w == nil"},
		{"timelines-take-any-timeline-for-an-earlier-copy", refresh,
			"c.source(w.End().Origin) != b.Parent",
			"w.End().Origin == 0"},
		{"timelines-yield-to-the-wrong-snapshot", refresh,
			"c.source(w.End().Origin) != b.Parent",
			"c.source(w.End().Origin) == 0"},
		{"timelines-take-data-of-etcd-for-an-empty-start", "archive/claims.go",
			"w.Snapshots[0].Revision > emptyRevision",
			"w.Snapshots[0].Revision < emptyRevision"},
		{"timelines-overlook-writes-before-a-late-note", refresh,
			" || b.Began.precedes(w)",
			""},
		{"timelines-overrule-writes-after-the-command", "archive/overrule.go",
			"slices.ContainsFunc(later.Windows, decided.precedes)",
			"len(later.Windows) == 0"},
	}
}
