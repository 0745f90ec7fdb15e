package mutation

// ttlMutations returns bugs of puts with a TTL, of the marks of expired keys, and of the names of leases.
func ttlMutations() []Mutation {
	return []Mutation{
		{"ttl-keep-the-lease-of-a-replaced-key", "apply/ttl.go",
			"id != 0 && x.m.Leases.Spent(id)",
			"id == 0 && x.m.Leases.Spent(id)"},
		{"ttl-hide-the-lease-from-the-leader", "apply/ttl.go",
			"			x.implied = append(x.implied, change)\n			return int64(id)",
			"			_ = change\n			return int64(id)"},
		{"ttl-ignore-it-in-a-transaction-elsewhere", "apply/txn.go",
			"r.x.leaseFor(put, put.GetLease())",
			"put.GetLease()"},
		{"ttl-forget-details-at-a-restart", "lease/table.go",
			"Details{Name: pb.Name, Implicit: pb.Implicit, ",
			"Details{"},
		{"ttl-mark-a-revoke-as-an-expiry", "apply/leases.go",
			"c.Request.GetHeader().GetLeaseTerm() != 0 && x.m.Members",
			"x.m.Members"},
		{"ttl-forget-the-mark-in-the-history", "mvcc/history.go",
			"Expired:   head.expired,",
			""},
	}
}
