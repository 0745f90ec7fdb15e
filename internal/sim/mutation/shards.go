package mutation

// shardMutations returns bugs in groups of instances. The tests of that package find them.
func shardMutations() []Mutation {
	const dir = "client/concurrency/group/"
	return []Mutation{
		{"shard-claimed-although-taken", dir + "keys.go",
			"client.LeaseOf(key).Equal(0)",
			"client.Version(key).Greater(-1)"},
		{"shard-fence-admits-former-owners", dir + "runs.go",
			"rs.keys.holds(rs.count, shard, token)",
			"rs.keys.only(rs.count)[0]"},
		{"shard-release-deletes-a-later-claim", dir + "keys.go",
			"when(k.holds(count, shard, token),",
			"when(client.KeyExists(k.claim(count, shard)),"},
		{"shard-released-while-it-runs", dir + "runs.go",
			"		default:\n",
			"		default:\n			idle[shard] = r.token\n"},
		{"shard-session-revoked-while-it-runs", dir + "instance.go",
			"	r.wait()\n",
			"	attempt.End(ctx, s)\n	r.wait()\n"},
		{"shard-counts-run-together", dir + "steps.go",
			"		conditions = s.keys.only(s.count)\n",
			""},
		{"shard-remainder-has-no-owner", dir + "view.go",
			"rank < count%instances",
			"rank+1 < count%instances"},
		{"shard-instance-never-returns", dir + "instance.go",
			"!errors.Is(err, concurrency.ErrSessionExpired) && ",
			""},
	}
}
