package mutation

// quotaMutations returns bugs of the quotas of prefixes.
func quotaMutations() []Mutation {
	return []Mutation{
		{"quota-forget-writes-at-a-restart", "apply/tables.go",
			"func() { m.Quotas.Flush() }",
			"nil"},
		{"quota-keep-compacted-bytes", "apply/tables.go",
			"compacted: func(rev int64) { m.Quotas.Compacted(rev) },",
			""},
		{"quota-drop-writes-during-a-count", "apply/quota/count.go",
			"q.base = count.GetBase()",
			"q.base = min(count.GetBase(), -q.written/2)"},
		{"quota-count-rows-that-wait-for-removal", "mvcc/versions.go",
			"counts = live && rev == id.Revision",
			"counts = live && rev.Main >= id.Main"},
		{"quota-miss-the-version-at-a-compaction", "mvcc/index/history.go",
			"ok && !c.dead() && !yield(e, c.row())",
			"ok && c.main == base && !c.dead() && !yield(e, c.row())"},
		{"quota-let-transactions-pass", "apply/txn.go",
			"		err = x.planFits(t, p)\n",
			"		_ = x.planFits(t, p)\n"},
		{"quota-keep-the-bytes-of-a-restored-history", "apply/found.go",
			"		x.m.tables.raised(rev)\n",
			""},
	}
}
