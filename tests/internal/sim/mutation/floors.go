package mutation

// floorMutations returns bugs by which the end of a quarantine gives up committed entries.
func floorMutations() []Mutation {
	const detector = "cluster/splitbrain/detector.go"
	return []Mutation{
		{"floor-ends-with-the-rival", detector,
			"		det.rec.forgetConflict(f)\n",
			"		det.rec.Conflict, det.rec.Floor, det.floor = nil, 0, 0\n"},
		{"floor-is-not-stored-in-a-quarantine", detector,
			"	case d.verdict == Quarantine:\n		r.Floor = d.floor\n",
			"	case d.verdict == Quarantine:\n"},
		{"floor-ends-by-a-late-order", detector,
			"if det.applyOverrule() {",
			"if det.noFloor && det.applyOverrule() {"},
	}
}
