package mutation

// freelistMutations returns bugs in finding and writing the free pages of the data file.
func freelistMutations() []Mutation {
	return []Mutation{
		{"freelist-list-its-own-pages", "mvcc/pages/freelist.go",
			" && (id < at || id >= at+span)",
			""},
		{"freelist-lose-the-previous-list", "mvcc/pages/freelist.go",
			"id < old+oldSpan",
			"id < old"},
		{"freelist-overwrite-pages-in-use", "mvcc/pages/freelist.go",
			"at = id + 1",
			"at = id"},
		{"freelist-end-the-file-before-it", "mvcc/pages/freelist.go",
			"max(w.End, at+span)",
			"w.End"},
		{"freelist-write-the-meta-page-first", "mvcc/pages/freelist.go",
			"[]page{list, meta}",
			"[]page{meta, list}"},
		{"freelist-write-without-a-sync", "mvcc/pages/freelist.go",
			"err := sync();",
			"err := error(nil);"},
		{"freelist-replace-the-newer-meta-page", "mvcc/pages/layout.go",
			"newPage(txid%2,",
			"newPage(m.txid()%2,"},
		{"freelist-free-the-overflow-of-leaves", "mvcc/pages/survey.go",
			"uint64(l.List[i].Size())-1",
			"0"},
		{"freelist-count-it-as-free-in-a-trim", "mvcc/pages/freelist.go",
			"s.reach(f.meta.freelist())",
			"s.page(f.meta.freelist(), nil)"},
	}
}
