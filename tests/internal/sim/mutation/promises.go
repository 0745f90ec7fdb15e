package mutation

// promiseMutations returns bugs in the remaining TTL and the lock delay that the lock service promises. They need
// reused lease ids or repeated calls, so the tests of their packages find them.
func promiseMutations() []Mutation {
	const dir = "server/lock/"
	return []Mutation{
		{"promise-ttl-of-an-earlier-lease", dir + "ttl.go",
			" && c.generation(k.lease) == l.generation",
			""},
		{"promise-ttl-of-a-later-lease", dir + "ttl.go",
			"	if err == nil && kv.GetCreateRevision() != k.create {\n",
			"	if err == nil && kv.GetCreateRevision() < 0 {\n"},
		{"promise-ttl-that-the-log-lacks", "lease/expirer.go",
			"left = min(left, it.floor)",
			"left = max(left, it.floor)"},
		{"promise-delay-ends-with-the-first-call", dir + "owner.go",
			"		s.deleteUnused(k, k.guard.drop)\n",
			"		k.guard.drop()\n		s.deleteUnused(k, k.guard.drop)\n"},
		{"promise-delay-ends-with-the-stream", dir + "owner.go",
			"		s.deleteUnused(k, func() {})\n",
			"		s.deleteUnused(k, k.guard.drop)\n"},
		{"promise-delay-of-the-first-call", dir + "guard.go",
			"kv.GetVersion() != 1 {",
			"kv.GetVersion() < 0 {"},
		{"promise-delay-without-a-guard", dir + "acquire.go",
			"		err = s.checkGuard(ctx, k)\n",
			""},
		{"promise-delay-to-a-follower", dir + "hold.go",
			"h.s.checkGuard(ctx, &h.key);",
			"ctx.Err();"},
	}
}
