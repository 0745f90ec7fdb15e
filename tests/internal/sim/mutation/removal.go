package mutation

// removalMutations returns bugs in the removal of compacted rows, and in the return of free pages to the disk.
func removalMutations() []Mutation {
	const decision, divide, trim = "server/applyloop/removal.go", "mvcc/backend/divide.go", "mvcc/backend/trim.go"
	return []Mutation{
		{"removal-postponed-after-the-read", decision,
			"case priorWork != proceeds && s.ceiling > 0",
			"case s.ceiling > 0"},
		{"removal-paused-for-ever", decision,
			"case f.now.Before(s.until):",
			"case !s.until.IsZero():"},
		{"removal-divided-loses-its-end", divide,
			"rest.changes = append(rest.changes, c)",
			"continue"},
		{"trim-under-a-reader", trim,
			"db.openReads() > 1;",
			"db.openReads() > 2;"},
		{"trim-one-page-too-many", trim,
			"int64(id-first)*size",
			"int64(id-first+1)*size"},
		{"trim-the-last-page", trim,
			"punchHole(db.file, total, ",
			"punchHole(db.file, total-int64(db.pageSize), "},
	}
}
