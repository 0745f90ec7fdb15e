package mutation

// holdMutations returns bugs in the way in which a member catches up. The drills must find each of them.
func holdMutations() []Mutation {
	const holds = "raftnode/pins.go"
	return []Mutation{
		{"drill-hold-snapshot-instead-of-waiting", "raftnode/memlog.go",
			"	if err == raft.ErrCompacted && lo > l.floor.Index {\n",
			"	if err == raft.ErrCompacted && lo > l.floor.Index && l.ahead.entries(lo, hi, maxSize) != nil {\n"},
		{"drill-hold-only-on-the-leader", "raftnode/ready.go",
			"setAnnouncedPin(m, n.pins.shared.need)",
			"setAnnouncedPin(m, n.commit.Load())"},
		{"drill-hold-forgotten-by-a-new-leader", holds,
			"first = floor ",
			"first = 0 "},
		{"drill-hold-nothing-during-a-snapshot", holds,
			"max(m.need, pr.Match, pr.PendingSnapshot)",
			"max(m.need, pr.Match)"},
		{"drill-hold-at-any-cost", holds,
			"	case cost > worth:\n",
			"	case cost > worth && !down:\n"},
		{"drill-hold-on-a-full-disk", holds,
			"m.need) > b.disk }",
			"m.need) > max(b.disk, b.data) }"},
		{"drill-hold-read-damage-again-and-again", "raftnode/readahead.go",
			"c.reading = false\n			if err != nil {\n",
			"c.reading = false\n			if err != nil && ents != nil {\n"},
		{"drill-hold-send-damaged-entries", "wal/scan.go",
			" || chainCRC(chain, body) != r.bodyCRC {",
			" {"},
	}
}
