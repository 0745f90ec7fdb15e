package mutation

// integrityMutations returns bugs in the comparison and the repair of members.
func integrityMutations() []Mutation {
	return []Mutation{
		{"compare-what-members-do-at-their-own-pace", "mvcc/backend/window.go",
			"	if c.bucket == BucketMeta && string(c.key) == MetaFinishedCompactRev {\n",
			"	if c.bucket == BucketMeta && string(c.key) == \"\" {\n"},
		{"continue-the-checksum-of-another-member", "mvcc/backend/window.go",
			"	if binary.BigEndian.Uint64(v[1:]) != w.member {\n",
			"	if binary.BigEndian.Uint64(v[1:]) == 0 {\n"},
		{"send-a-data-file-without-verifying-it", "server/snapshot.go",
			"	s.scrub.VerifyOnWrite(ctx, of, file)\n",
			""},
		{"serve-damage-until-the-others-know-it", "server/internal/replica/trust.go",
			"	if s.Suspected() != nil {",
			"	if s.Suspected() != nil && s.self == 0 {"},
		{"repair-with-data-that-nobody-has-compared", "server/internal/repair/source.go",
			"case s.Proven() < r.GetAgreed():",
			"case s.Proven() < r.GetAgreed() && s.Data == nil:"},
		{"use-a-saved-index-from-before-a-compaction", "mvcc/saved.go",
			"	if s.compacted > rev {",
			"	if s.compacted > rev && rev < 0 {"},
		{"skip-a-revision-after-the-saved-index", "mvcc/saved.go",
			"Revision{Main: rev + 1}",
			"Revision{Main: rev + 2}"},
		{"majority-of-the-answers", "server/integrity/judge.go",
			"		if n > len(e.voters)/2 {\n",
			"		if n > len(sums)/2 {\n"},
		{"different-effect-on-the-proposing-member", "apply/kv.go",
			"	resp := x.putIn(t, r, c.Wanted)\n",
			"	if c.Wanted && c.Index%97 == 0 {\n		r.Lease = 0\n	}\n	resp := x.putIn(t, r, c.Wanted)\n"},
	}
}
