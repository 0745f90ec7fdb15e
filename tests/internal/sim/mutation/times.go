package mutation

// timeMutations returns bugs of the times of revisions.
func timeMutations() []Mutation {
	return []Mutation{
		{"time-let-a-mark-last-too-long", "apply/times.go",
			"age < timeline.Span.Milliseconds()",
			"age < 3*timeline.Span.Milliseconds()"},
		{"time-date-only-the-next-revision", "apply/machine.go",
			"m.Times.Mark(m.exec.rev+1, unixMs)",
			"m.Times.Mark(m.exec.rev+2, unixMs)"},
		{"time-include-the-second-after-it", "mvcc/timeline/view.go",
			"limit := t.Add(-Span).UnixMilli()\n	first :=",
			"limit := t.UnixMilli()\n	first :="},
		{"time-forget-marks-at-a-restart", "mvcc/timeline/table.go",
			"		for _, m := range row {",
			"		for _, m := range row[:1] {"},
	}
}
