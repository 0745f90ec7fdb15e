package mutation

// expiryMutations returns bugs of entries that expire many leases.
func expiryMutations() []Mutation {
	return []Mutation{
		{"expiry-share-one-revision", "apply/expiry.go",
			"	var all Result\n",
			"	var all Result\n	for _, id := range r.Ids {\n		for _, key := range x.m.Leases.Keys(lease.ID(id)) {\n" +
				"			x.m.Leases.Attach(lease.ID(r.Ids[0]), []byte(key))\n		}\n	}\n"},
		{"expiry-announce-only-the-last-lease", "apply/expiry.go",
			"append(all.Events, one.Events...)",
			"one.Events"},
		{"expiry-fill-a-batch-early", "lease/backlog.go",
			"from.collect(e.clock(),",
			"from.collect(e.clock() + PollInterval,"},
		{"expiry-overlook-a-renewal", "lease/backlog.go",
			"if it.deadline > now {",
			"if it.deadline > now && !it.renewed {"},
		{"expiry-lose-the-turn", "lease/backlog.go",
			"= rest\n			b.turns = append(b.turns, p)",
			"= rest"},
		{"expiry-end-the-next-lease-with-the-id", "server/lessor/screen.go",
			"return mayBeReplaced(lease.ID(id)) || ",
			"return "},
		{"expiry-never-try-again", "lease/backlog.go",
			"e.GiveBack(b.IDs...)",
			""},
	}
}
