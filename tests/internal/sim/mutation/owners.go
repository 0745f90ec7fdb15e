package mutation

// ownerMutations returns bugs of the owners of leases, their isolation, and generations of users.
func ownerMutations() []Mutation {
	return []Mutation{
		{"owner-forget-it-at-a-restart", "lease/table.go",
			", Owner: pb.Owner}",
			"}"},
		{"owner-forget-the-isolation-at-a-restart", "auth/store.go",
			"MaxLeases:  pb.MaxLeases,",
			""},
		{"generation-forget-it-at-a-restart", "auth/store.go",
			"Generation: pb.Generation,",
			""},
		{"generation-revoke-a-newer-one", "auth/generation.go",
			` && (generation == "" || generation == u.Generation)`,
			""},
		{"owner-permit-a-lease-that-the-member-lacks", "server/owners.go",
			"v.Lacks(id) &&",
			"v.Users.HidesLeases(v.Caller, l.LeaseOwner(id)) &&"},
		{"owner-refuse-without-catching-up", "server/owners.go",
			"err := l.catchUp(ctx); err != nil || ",
			"err := ctx.Err(); err != nil || "},
	}
}
