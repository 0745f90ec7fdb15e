package mutation

// latecomerMutations returns bugs that show when old disks return after a restore. The drills must find each of them.
func latecomerMutations() []Mutation {
	const conflicts, noted = "cluster/splitbrain/conflicts.go", "cluster/splitbrain/successors.go"
	const watch, notes = "server/backup/archiver_successors.go", "archive/successors.go"
	const descent = "archive/descent.go"
	return []Mutation{
		{"drill-late-ignore-the-note", conflicts,
			"c.them.Noted && c.starting() && !c.outlived()",
			"c.them.Noted && c.empty && !c.outlived()"},
		{"drill-late-write-no-note", watch,
			"origin == 0 || parent == 0 ||",
			"origin != 0 || parent == 0 ||"},
		{"drill-late-yield-to-any-successor", noted,
			"{ return s.Here })",
			"{ return true })"},
		{"drill-late-ignore-outliving", conflicts,
			"	return s.Outlived\n",
			"	return s.Outlived && c.empty\n"},
		{"drill-late-ignore-join", "server/admission/ask.go",
			"Joined: true",
			"Joined: false"},
		{"drill-late-wait-without-a-limit", noted,
			"rest := archiveWait - ",
			"rest := 1000*archiveWait - "},
		{"drill-late-wait-twice-as-long", noted,
			"time.Now(), rest, dial.AnyName",
			"time.Now(), 2*rest, dial.AnyName"},
		{"drill-late-start-before-the-listing", noted,
			"rest <= 0",
			"rest <= archiveWait"},
		{"drill-late-raise-no-alarm", conflicts,
			"decision{split: c.sharedWith(c.them)}",
			"decision{notice: c.sharedWith(c.them)}"},
		{"drill-late-know-only-the-next-generation", notes,
			"cmp.Or(before.other, parent)",
			"cmp.Or(parent, before.other)"},
		{"drill-late-overlook-that-a-later-generation-serves", "cluster/splitbrain/round.go",
			"f.claimsOurPlace(f.withLineage(a), id)",
			"f.claimsOurPlace(a, id)"},
		{"drill-late-take-any-entry-for-a-write", descent,
			" && c.lastWrite(ctx, w).index > x.at.Index",
			""},
		{"drill-late-go-on-with-the-next-revision", "apply/found.go",
			"x.raised(r.GetRevision())",
			"min(x.raised(r.GetRevision()), x.rev+1)"},
		{"drill-late-order-by-clocks", descent,
			"if x.kind != yields || ",
			"if x.kind != yields || winner != nil && !w.endsBefore(winner.Windows[0]) || "},
	}
}
