package mutation

// wholeMutations returns bugs in connections that carry both directions, in second attempts, and in resumed watches.
// The seeds of tests/whole must find each of them.
func wholeMutations() []Mutation {
	return []Mutation{
		{"whole-callback-is-never-opened", "peer/outbound.go",
			"			r.startCallback(s.url)\n",
			""},
		{"whole-callback-carries-no-calls", "peer/remote.go",
			"newLink(r.dialingCalls(to), to, ",
			"newLink(r.t.cfg.Dialing, to, "},
		{"whole-callback-only-after-a-silent-dial", "peer/route.go",
			"			last = true\n",
			"			return dialResult{}\n"},
		{"whole-second-attempt-has-a-new-id", "client/once.go",
			"		k.idempotent = true\n",
			"		k.idempotent = true\n		w.id.Slot = rand.Uint64()\n"},
		{"whole-second-attempt-is-not-made", "client/once.go",
			"		k.idempotent = true\n",
			""},
		{"whole-second-attempt-of-a-batch-runs-again", "client/send.go",
			"RequireLeader: !k.local, Write: id}",
			"RequireLeader: !k.local}"},
		{"whole-second-attempt-hides-the-first", "client/once.go",
			"	unknown.MaybeApplied = true\n",
			"	unknown.MaybeApplied = false\n"},
		{"whole-watch-resumes-too-late", "client/watch.go",
			"	w.next = w.seen + 1\n",
			"	w.next = w.seen + 2\n"},
		{"whole-watch-resumes-after-its-creation", "client/watch.go",
			"	if w.next == 0 { //",
			"	if w.next <= h.GetRevision() { //"},
		{"whole-watch-resumes-after-dropped-events", "client/watch.go",
			"		w.full = true\n",
			"		w.full = true\n		w.next = resp.Header.Revision + 1\n"},
		{"whole-watch-is-not-resumed-before-its-creation", "client/watchmux.go",
			"w.state == watchCreating || w.state == watchLive",
			"w.state == watchLive"},
	}
}
