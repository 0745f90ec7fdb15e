package mutation

// movedMutations returns bugs by which a clone takes part in its original's place, or the reverse.
func movedMutations() []Mutation {
	const dir = "cluster/splitbrain/"
	return []Mutation{
		{"moved-member-hears-everybody", dir + "gate.go",
			"msgs = slices.DeleteFunc(msgs, det.outdated)",
			"_ = det.outdated"},
		{"moved-member-campaigns", dir + "gate.go",
			"if s.verdict >= Wait || !det.Seated() {",
			"if s.verdict >= Wait {"},
		{"moved-member-votes-below-its-mark", dir + "moved.go",
			"return asksForVote && ",
			"return false && asksForVote && "},
		{"moved-member-follows-an-earlier-term", dir + "moved.go",
			"if mark == nil || m.GetTerm() < mark.term {",
			"if mark == nil {"},
		{"moved-member-waits-for-no-voter", dir + "moved.go",
			"len(missing) == 0 && (",
			"len(missing) < len(all)-1 && ("},
		{"moved-member-counts-a-wiped-voter", dir + "moved.go",
			" && (a.Info.Origin != 0 || self.Origin == 0)",
			""},
		{"replaced-member-keeps-its-seat", dir + "gate.go",
			"det.noteListing(m)",
			"_ = m"},
		{"replaced-member-trusts-its-old-address", dir + "moved.go",
			"if s.listed != (listing{}) && ",
			"if false && s.listed != (listing{}) && "},
		{"moved-member-trusts-a-deposed-leader", dir + "round.go",
			"if c, err := det.askOnce(ctx, q.to, r); err == nil {",
			"if c, err := det.askOnce(ctx, q.to, &peerpb.InfoRequest{Confirmed: r.Confirmed && matters, Report: r.Report}); err == nil {"},
	}
}
