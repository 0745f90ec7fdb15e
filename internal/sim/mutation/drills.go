package mutation

// drillMutations returns bugs that show only after a mistake of an operator, with a disk that hangs, or in a quick
// election. The drills of the simulation must find each of them.
func drillMutations() []Mutation {
	const decide, rivals = "internal/standing/decide.go", "internal/standing/rivals.go"
	return []Mutation{
		{"drill-apply-a-change-over-a-newer-snapshot", "raftnode/loop.go",
			"	if n.overtaken(now) {\n",
			"	if n.overtaken(now) && n.loop.sole {\n"},
		{"drill-take-absence-from-a-list-for-a-removal", decide,
			"a.Confirmed && (a.Known || a.Verified) && slices.Contains(c.Removed, self.MemberId):",
			"a.Known && self.Served && find(c.Members, self.MemberId) == nil:"},
		{"drill-serve-beside-a-successor", rivals,
			"return c.overrules(c.other.id) }",
			"return c.overrules(c.other.id) || c.successor() }"},
		{"drill-raise-no-alarm", rivals,
			"return decision{split: c.splitBy(c.them, c.other.id)}",
			"return c.notes()"},
		{"drill-replace-the-only-copy", "internal/standing/history.go",
			"	case s.Term < o.Term:\n",
			"	case s.Term != 0:\n		return false\n	case s.Term < o.Term:\n"},
		{"drill-failover-revoke-at-once", "server/lessor/leadership.go",
			"		return revokes\n",
			"		return revokes && overlap < 0\n"},
		{"drill-failover-ttl-from-an-old-confirmation", "server/lessor/lessor.go",
			"l.leading.ask(ctx)",
			"l.leading.confirm(ctx)"},
		{"drill-failover-without-extension", "server/lessor/expire.go",
			"Leases(), l.leading.lapse)",
			"Leases(), 0)"},
		{"drill-failover-below-the-level", "server/failover.go",
			"< member.FailoverLevel",
			"< member.OriginLevel"},
		{"drill-failover-without-pre-vote", "raftnode/vacancy.go",
			"			n.campaign()\n",
			"			_ = n.rn.Step(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum()})\n"},
		{"drill-failover-support-every-candidate", "raftnode/vacancy.go",
			"m.GetTerm() != v.term+1 {",
			"m.GetTerm() != 0 {"},
		{"drill-failover-campaign-once", "server/failover.go",
			"				turn.Reset(gap * time.Duration(len(voters)))\n",
			""},
	}
}
