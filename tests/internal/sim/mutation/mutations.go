package mutation

import (
	"slices"
	"strings"
)

// Mutation is one deliberate bug.
type Mutation struct {
	Name string
	File string // path from the root of the module, with slashes
	Old  string // occurs in the file exactly once
	New  string
}

// Mutations returns the list of deliberate bugs. With each of them the product compiles, and works
// as long as there are no faults.
func Mutations() []Mutation {
	return slices.Concat(storageMutations(), serviceMutations(), leaseMutations(), lockMutations(), promiseMutations(), userMutations(), ownerMutations(), memberMutations(), integrityMutations(), freelistMutations(), onceMutations(), ttlMutations(), expiryMutations(), timeMutations(), quotaMutations(), siteMutations(), periodMutations(), shardMutations(), removalMutations(), timelineMutations(), floorMutations(), movedMutations(), retentionMutations(), drillMutations(), rebuildMutations(), orderMutations(), wipedMutations(), rareGuardMutations(), wholeMutations())
}

// storageMutations returns bugs between the acknowledgement of a write and the disk.
func storageMutations() []Mutation {
	return []Mutation{
		{"skip-the-fsync", "wal/write.go",
			"		n, err = l.file.WriteSync(l.disk, at)\n",
			"		n, err = l.file.WriteAt(l.disk, at)\n"},
		{"continue-on-a-full-disk", "wal/write.go",
			"	if err != nil {\n		return l.fail(\"write %d bytes",
			"	if err != nil && !errors.Is(err, syscall.ENOSPC) {\n		return l.fail(\"write %d bytes"},
		{"answer-before-the-log-is-stored", "raftnode/ready.go",
			"		advanced := n.advances(rd)\n		if err := n.store(store, rd.MustSync); err != nil {",
			"		advanced := n.advances(rd)\n		for _, m := range store.GetResponses() {\n			if m.GetTo() != n.cfg.ID {\n				n.send([]*raftpb.Message{m})\n			}\n		}\n		if err := n.store(store, rd.MustSync); err != nil {"},
		{"forget-the-vote", "raftnode/loop.go",
			"Vote: &l.vote, Commit: &l.commit}",
			"Commit: &l.commit}"},
		{"take-part-without-asking", "server/admission/controller.go",
			"Fresh:           ac.fresh,",
			"Fresh: ac.fresh && ac.o.Store.OwnID,"},
		{"apply-twice-after-restart", "mvcc/backend/committer.go",
			"binary.BigEndian.AppendUint64(nil, pos.Index)",
			"binary.BigEndian.AppendUint64(nil, max(pos.Index, 3)-1)"},
		{"drop-log-that-the-file-lacks", "server/applyloop/release.go",
			"	durable := m.Backend.Position().Index\n",
			"	durable := m.Position().Index\n"},
		{"position-ahead-of-the-file", "mvcc/backend/committer.go",
			"	err := b.o.CommitBy(",
			"	early := t.pos\n	if early.ConfState == nil {\n		early.ConfState = b.Position().ConfState\n	}\n	b.durable.Store(&early)\n	err := b.o.CommitBy("},
		{"snapshot-newer-than-its-file", "server/snapshot.go",
			"	at, err := positionSnapshot(file.Position())\n",
			"	newer := file.Position()\n	newer.Index += 3\n	at, err := positionSnapshot(newer)\n"},
		{"swap-an-old-copy-over-a-snapshot", "server/applyloop/install.go",
			"	old.Backend.StopDefragment() // or it might replace the new file by the old data\n",
			""},
		{"defragment-without-the-last-batch", "mvcc/backend/defrag.go",
			"	if _, err := c.step(from, math.MaxInt); err != nil {\n		return last, err\n	}\n",
			"	if c.sums = d.b.sums; math.MaxInt == 0 {\n		return last, err\n	}\n"},
		{"defragment-without-removals", "mvcc/backend/copy.go",
			"replay(to, removed, changes, &c.sums)",
			"replay(to, removed[:0], changes[:0], &c.sums)"},
		{"restore-keeps-the-revision", "snapshot/restore.go",
			"n.Successor = !r.KeepRevisions",
			"n.Successor = false"},
		{"directories-not-durable", "datadir/datadir.go",
			"		if err := fs.SyncDir(filepath.Dir(d)); err != nil {",
			"		if err := fs.SyncDir(d); err != nil {"},
		{"new-segment-not-durable", "wal/segment.go",
			"		err = fs.SyncDir(dir)\n",
			"		err = nil\n"},
		{"compaction-takes-the-newest", "mvcc/index/entry.go",
			"	if newest >= 0 && newest < first && !all[newest].dead() {\n		first = newest\n	}\n	if first == 0 {\n		return e\n	}\n	for _, c",
			"	_ = newest\n	if first == 0 {\n		return e\n	}\n	for _, c"},
	}
}

// serviceMutations returns bugs in reads, writes and watches.
func serviceMutations() []Mutation {
	return []Mutation{
		{"read-without-read-index", "server/request/readindex.go",
			"	round := r.rounds.join()\n",
			"	round := &readRound{done: make(chan struct{})}\n	close(round.done)\n"},
		{"read-before-the-index-is-applied", "server/request/readindex.go",
			"	case <-r.o.Applied.Wait(index):\n",
			"	case <-r.o.Applied.Wait(min(index, 1)):\n"},
		{"answer-before-it-can-be-read", "server/applyloop/loop.go",
			"	rev, events := m.Publish()\n	l.publishTrust()\n",
			"	for _, a := range answers {\n		l.o.Waits.Trigger(a.id, a.result)\n	}\n	answers = answers[:0]\n	time.Sleep(time.Millisecond)\n	rev, events := m.Publish()\n	l.publishTrust()\n"},
		{"lose-the-last-answer", "server/applyloop/loop.go",
			"	for _, a := range answers {\n		l.o.Waits.Trigger(a.id, a.result)\n	}\n",
			"	for i, a := range answers {\n		if i == 0 || i < len(answers)-1 {\n			l.o.Waits.Trigger(a.id, a.result)\n		}\n	}\n"},
		{"refuse-what-was-proposed", "server/request/proposer.go",
			"		w.cancel()\n		return err\n	}\n",
			"		w.cancel()\n		return err\n	}\n	if st := w.Raft.Status(); st.Commit > st.Applied {\n		w.cancel()\n		return errs.ErrTooManyRequests\n	}\n"},
		{"repeat-too-early", "server/raft.go",
			"	n.leadership.Set(leader, term, time.Now())\n",
			"	n.leadership.Set(leader, term, time.Now())\n	n.proposer.Reached(term)\n"},
		{"accept-a-proposal-of-an-old-term", "raftnode/proposal.go",
			"return p.Term() != 0 && p.Term() != term }",
			"return p.Term() > term }"},
		{"take-the-last-but-one-for-the-newest", "mvcc/read.go",
			"		r.past = rev < r.rev\n",
			"		r.past = rev < r.rev-1\n"},
		{"no-checksum-after-compaction", "mvcc/hash.go",
			"readHead(row)",
			"readHead(row[:1])"},
		{"lose-events-of-a-snapshot", "watch/hub.go",
			"				h.lag(w, max(w.next, before+1))\n",
			"				w.next = h.rev + 1\n"},
		{"miss-the-first-event-of-catching-up", "watch/catchup.go",
			"	p.err = p.store.History(p.from, p.to,",
			"	p.err = p.store.History(p.from+1, p.to,"},
		{"drop-events-at-compaction", "watch/stream.go",
			"		h.kill(w, compacted)\n		return id, nil\n",
			"		w.next = compacted\n"},
		{"split-a-revision", "watch/catchup.go",
			"	if p.bytes < p.limit || rev == last {",
			"	if p.bytes < min(p.limit, 300) {"},
		{"progress-ahead", "watch/stream.go",
			"	if len(s.watchers) == 0 || s.nLagging > 0 || s.nDead",
			"	if len(s.watchers) == 0 || s.nDead"},
		{"progress-while-a-neighbour-lags", "watch/stream.go",
			"	if len(s.watchers) == 0 || s.nLagging > 0 ||",
			"	if len(s.watchers) == 0 || s.nLagging == len(s.watchers) ||"},
		{"version-begins-anew", "mvcc/index/entry.go",
			"n.version = e.version + 1",
			"n.version = e.version"},
	}
}

// leaseMutations returns bugs in leases.
func leaseMutations() []Mutation {
	return []Mutation{
		{"revoke-with-an-old-term", "apply/leases.go",
			"term != 0 && term < c.Term {",
			"term != 0 && term > c.Term {"},
		{"new-leader-shortens-leases", "server/lessor/expire.go",
			"	l.expirer.Promote(term, l.o.Member.Leases(), l.leading.lapse)\n",
			"	l.expirer.Promote(term, l.o.Member.Leases(), -l.o.ElectionTimeout)\n"},
		{"trust-leadership-for-ever", "server/lessor/leadership.go",
			"c.term == st.Term && begin-c.begin <= l.valid {",
			"c.term == st.Term {"},
		{"answer-for-a-lease-not-yet-applied", "server/lessor/lessor.go",
			"	return l.waitApplied(ctx, l.o.Member.Status().Commit, maxApplyWait, errs.ErrTimeoutWaitAppliedIndex)\n",
			"	return nil\n"},
		{"go-on-with-old-deadlines", "lease/expirer.go",
			oldDeadlines,
			strings.ReplaceAll(oldDeadlines, "	e.clear()\n", "")},
		{"never-revoke-again", "server/lessor/expire.go",
			"		l.expirer.GiveBack(id)\n",
			""},
		{"leave-keys-with-their-old-lease", "apply/executor.go",
			"		x.m.Leases.Detach(lease.ID(e.PrevLease), e.Key)\n",
			""},
		{"renew-what-the-log-has-less-of", "server/lessor/renew.go",
			"	case r.Reset:\n",
			"	case r.Reset && id == 0:\n"},
		{"renew-what-is-being-revoked", "server/lessor/renew.go",
			"	if l.revocations.has(id, l.o.Member.Status().Term) {\n",
			"	if id == 0 {\n"},
		{"lose-checkpoints", "server/lessor/expire.go",
			"	wait, err := l.o.Member.Enqueue(ctx, checkpointRequest(term, cs))\n",
			"	wait, err := func() (any, error) { return nil, nil }, error(nil)\n"},
	}
}

// lockMutations returns bugs in locks.
func lockMutations() []Mutation {
	return []Mutation{
		{"unlock-without-token", "server/lock/owner.go",
			"	if create != 0 {\n		conditions = append(conditions, ifCreate(key, create))\n	}\n	if mod != 0 {",
			"	if mod != 0 {"},
		{"hold-without-waiting", "server/lock/owner.go",
			"	alone = len(resp.GetResponses()[1].GetResponseRange().GetKvs()) == 1\n",
			"	alone = len(resp.GetResponses()[1].GetResponseRange().GetKvs()) >= 1\n"},
		{"keep-locks-of-frozen-clients", "server/lock/session.go",
			"	if n.ping == nil {\n",
			"	if n.id != 0 {\n"},
		{"release-whoever-ends-the-stream", "server/lock/hold.go",
			"	if !lost && req.stays(k) {\n",
			"	if !lost && req.stays(k) && k.create == 0 {\n"},
		{"release-whoever-ends-the-connection", "server/lock/session.go",
			"context.AfterFunc(conn.Alive, n.abandon)\n",
			"context.AfterFunc(conn.Alive, func() { n.revoke(false) })\n"},
	}
}

// userMutations returns bugs in passwords and permissions.
func userMutations() []Mutation {
	return []Mutation{
		{"compare-without-permission", "apply/guard.go",
			"	for _, c := range r.GetCompare() {\n",
			"	for _, c := range r.GetCompare()[:0] {\n"},
		{"watch-outlives-its-right", "watch/rights.go",
			"w.keys, w.single); err != nil {",
			"w.keys, w.single); err != nil && h.closed {"},
		{"password-outlives-its-change", "server/access/passwords.go",
			"p.digest(name, string(hash), password), p",
			"p.digest(name, password), p"},
		{"write-after-the-right-is-revoked", "apply/guard.go",
			"	if err := a.check(c.Request); err != nil {\n",
			"	if err := a.check(c.Request); err != nil && c.Index == 0 {\n"},
	}
}

// memberMutations returns bugs in changes of members.
func memberMutations() []Mutation {
	return []Mutation{
		{"count-the-vote-of-a-learner", "member/change.go",
			"		typ = raftpb.ConfChangeAddLearnerNode\n",
			"		typ = raftpb.ConfChangeAddNode\n"},
		{"promote-before-catching-up", "server/members.go",
			"	return p.State == tracker.StateReplicate && p.Match+readyLag >= commit\n",
			"	return p.Match <= commit\n"},
		{"send-a-snapshot-without-the-new-member", "raftnode/conf.go",
			"slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))",
			"slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b))) || len(a) < len(b)"},
		{"forget-the-vote-of-a-lost-founder", "cluster/founding/bond.go",
			"		if x.vote == voteNone { // the proposer has not voted, and cannot any more\n			x.vote = voteVoid\n		}\n",
			"		x.vote = voteVoid\n"},
		{"found-a-cluster-before-all-have-accepted", "cluster/founding/bond.go",
			"len(f.accepted) < len(members)-1:",
			"len(f.accepted) < len(members)-2:"},
		{"found-with-a-state-that-is-not-durable", "pkg/vfs/statefile.go",
			"	_, err = f.WriteSync(data, 0)\n",
			"	_, err = f.WriteAt(data, 0)\n"},
		{"mix-clusters-with-the-same-ids", "peer/identity.go",
			"return a == b || a == 0 || b == 0 }",
			"return a == b || a != b }"},
		{"take-a-lagging-list-for-a-removal", "cluster/splitbrain/decide.go",
			"case slices.Contains(a.Info.Removed, id):",
			"case find(a.Info.Members, id) == nil:"},
	}
}

// oldDeadlines is the place where the expirer forgets the deadlines of an earlier term.
const oldDeadlines = `	e.clear()
	e.primary = true
	e.term = term
	e.table = t
	e.inherited = inheritance{since: e.clock(), extend: extend, unread: shards}
	if e.loadShards(e.inherited.since); e.inherited.unread > 0 {
		clock.Wake(e.wake)
	}
}

// Demote makes the Expirer forget all leases. Call it when this member does not lead any more.
func (e *Expirer) Demote() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.clear()
`
