package mutation

// floorMutations returns bugs by which the end of a quarantine gives up committed entries.
func floorMutations() []Mutation {
	const keeper = "internal/forming/splitbrain/keeper.go"
	return []Mutation{
		{"floor-ends-with-the-rival", keeper,
			"		k.rec.forgetRival(f)\n",
			"		k.rec.Rival, k.rec.Floor, k.floor = nil, 0, 0\n"},
		{"floor-is-not-stored-in-a-quarantine", keeper,
			"	case d.verdict == Aside:\n		r.Floor = d.floor\n",
			"	case d.verdict == Aside:\n"},
		{"floor-ends-by-a-late-order", keeper,
			"if k.applyOverrule() {",
			"if k.noFloor && k.applyOverrule() {"},
	}
}
