package mutation

// ChaosMutations returns a bug for each check of coordd cluster chaos, by the name of that check. They are not in
// [Mutations], because they show without faults.
func ChaosMutations() map[string]Mutation {
	return map[string]Mutation{
		"writes": {"acknowledge-a-put-without-storing-it", "apply/kv.go",
			"	if !c.Wanted && !r.GetIgnoreValue() && !r.GetIgnoreLease() {",
			"	if t.Rev()%50 == 0 {\n		t.End()\n		resp := &rpcpb.PutResponse{Header: &rpcpb.ResponseHeader{}}\n" +
				"		return Result{Response: resp, made: resp}\n	}\n" +
				"	if !c.Wanted && !r.GetIgnoreValue() && !r.GetIgnoreLease() {"},
		"watch": {"drop-the-event-of-an-update", "server/applyloop/loop.go",
			"		l.o.Meter.Delivered(l.o.Hub.Publish(rev, events))\n",
			"		if rev%20 == 0 && len(events) > 0 && events[0].Version > 1 {\n			events = events[1:]\n		}\n" +
				"		l.o.Meter.Delivered(l.o.Hub.Publish(rev, events))\n"},
		"lock": {"hold-a-mutex-without-waiting", "client/concurrency/queue.go",
			"return branch < len(free), nil",
			"return branch <= len(free), nil"},
	}
}
