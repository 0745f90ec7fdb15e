package mutation

// onceMutations returns bugs of writes that are sent again.
func onceMutations() []Mutation {
	const slots = "apply/outcome/slots.go"
	return []Mutation{
		{"once-run-a-write-again-after-a-lost-answer", slots,
			"s != nil && w.GetSequence() > s.sequence:",
			"s != nil && w.GetSequence() >= s.sequence:"},
		{"once-run-a-late-first-attempt", slots,
			"s != nil && w.GetSequence() > s.sequence:",
			"s != nil && w.GetSequence() != s.sequence:"},
		{"once-take-a-dropped-slot-for-a-new-one", slots,
			"t.horizon = s.used",
			""},
		{"once-leave-slots-out-of-snapshots", "apply/outcome/table.go",
			"		t.addSlot(s)\n",
			"		_ = s\n"},
		// The comparison of the tables finds these two.
		{"once-store-other-bytes-where-the-caller-waits", "apply/once.go",
			"h.GetUsername(), c.Index, x.outcome, h.GetRoom())",
			"h.GetUsername(), c.Index+map[bool]uint64{true: 1}[c.Wanted], x.outcome, h.GetRoom())"},
		{"once-leave-keys-out-of-the-checksum-after-a-restart", "apply/outcome/table.go",
			"				t.addKey(one)\n",
			"				t.addKey(one)\n				t.sum -= t.keySum(one)\n"},
		{"once-accept-a-key-below-the-level", "server/once.go",
			"return k.awaitLevel(ctx, member.WriteOutcomesLevel, levelTimeout, errs.ErrIdempotencyKeyUnsupported)",
			"return nil"},
	}
}
