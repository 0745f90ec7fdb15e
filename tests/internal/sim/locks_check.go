package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
)

const (
	// notifyWithin is how long it may take until a client is notified of a change, counted from the
	// last disturbance. It is longer than any fault.
	notifyWithin = 12 * time.Second
	// notifyHealthy is the same limit when all faults have ended. It is longer than a member waits
	// for a call that the network has lost.
	notifyHealthy = 3500 * time.Millisecond
	// faultFree is how long the workload continues after the last fault.
	faultFree = 4 * time.Second
)

// lockChecker compares the records of locks and elections with the ledger.
type lockChecker struct {
	c      *cluster
	b      *lockBook
	r      *replay
	queues map[string]*lockQueue
	leases map[int64]*lockLease
	asked  answers // newest revisions that had been answered
	// byLease contains the claims of each queue by lease. The lease id is 0 for sessions whose id the
	// client never learned.
	byLease map[queueLease][]*claim
	// compacted reports whether a compaction may have removed the history of a revision by a given
	// time.
	compacted func(rev int64, by time.Duration) bool
}

type queueLease struct {
	name string
	id   int64
}

func newLockChecker(b *lockBook, r *replay, compacted func(rev int64, by time.Duration) bool) *lockChecker {
	j := &lockChecker{c: b.c, b: b, r: r, queues: lockQueues(r), leases: map[int64]*lockLease{}, byLease: map[queueLease][]*claim{}, compacted: compacted}
	for _, x := range b.leases {
		j.leases[x.id] = x
	}
	for _, k := range b.claims {
		at := queueLease{k.name, k.lease.id}
		j.byLease[at] = append(j.byLease[at], k)
	}
	j.collect()
	return j
}

// collect collects the revisions of all answers to any client.
func (j *lockChecker) collect() {
	var all []*op
	for _, o := range j.c.history.ops {
		if o.known {
			all = append(all, o)
		}
	}
	note := func(known bool, back time.Duration, rev int64) {
		if known {
			all = append(all, &op{back: back, rev: rev})
		}
	}
	for _, k := range j.b.claims {
		note(k.known && k.held && k.method != byStream && k.member != anyMember, k.back, k.rev) // see dateClaims
	}
	for _, x := range j.b.releases {
		note(x.known, x.back, x.rev)
	}
	for _, x := range j.b.proclamations {
		note(x.accepted, x.back, x.rev)
	}
	slices.SortFunc(all, func(a, b *op) int { return cmp.Compare(a.back, b.back) })
	for _, o := range all {
		j.asked.add(o)
	}
}

// claimsOf returns the claims that may own an owner key: those with its lease. If no client knows
// the lease, these are the claims that never learned theirs.
func (j *lockChecker) claimsOf(name string, lease int64) []*claim {
	if j.leases[lease] == nil {
		lease = 0
	}
	return j.byLease[queueLease{name, lease}]
}

func (j *lockChecker) seen(rev int64) time.Duration { return j.r.l.changes[rev].seen }

// check runs all checks.
func (j *lockChecker) check() {
	for _, q := range j.queues {
		j.checkQueue(q)
	}
	for _, k := range j.b.claims {
		if err := j.checkClaim(k); err != nil {
			j.c.violateAt(min(k.back, k.gaveUp), "%v: %v", err, k)
		}
	}
	for _, x := range j.b.releases {
		if err := j.checkRelease(x); err != nil {
			j.c.violateAt(x.back, "%v: %v", err, x)
		}
	}
	for _, x := range j.b.lists {
		if err := j.checkList(x); err != nil {
			j.c.violateAt(x.back, "%v: %v", err, x)
		}
	}
	j.checkElections()
	j.checkTokens()
	for name, res := range j.b.resources {
		if at, err := j.checkResource(j.queues[name], res); err != nil {
			j.c.violateAt(at, "the resource of %s: %v", name, err)
		}
	}
}

// checkQueue checks that each change of a queue has a cause.
func (j *lockChecker) checkQueue(q *lockQueue) {
	for _, key := range q.keys {
		was := cell{}
		for _, v := range q.r.keys[key] {
			var err error
			s := queueKey{key, v.cell}
			switch _, guards := s.mode(); {
			case v.cell.Version == 1 && guards == 0:
				err = j.checkCreated(q.name, s, v.rev)
			case v.cell.Version > 1:
				err = j.checkRewritten(q.name, s, was, v.rev)
			case v.cell.Version == 0:
				err = j.checkDeleted(q.name, queueKey{key, was}, v.rev)
			}
			if err != nil {
				j.c.violateAt(j.seen(v.rev), "revision %d: %v", v.rev, err)
			}
			was = v.cell
		}
	}
	for _, s := range q.all(q.r.last) {
		j.c.violateAt(j.seen(s.cell.Create), "%s with token %d and lease %x is still in its queue at the end, although all leases have ended", s.key, s.cell.Create, s.cell.Lease)
	}
}

// checkCreated checks that a client asked for a new owner key.
func (j *lockChecker) checkCreated(name string, s queueKey, rev int64) error {
	if want := fmt.Sprintf("%s/%x", name, s.cell.Lease); s.key != want {
		return fmt.Errorf("the owner key %s is attached to lease %x", s.key, s.cell.Lease)
	}
	m, _ := s.mode()
	for _, k := range j.claimsOf(name, s.cell.Lease) {
		told := k.known && k.held && k.token != rev
		if k.call <= j.seen(rev) && !told && k.mode == m && (k.method != byCampaign || k.value == s.cell.Value) {
			return nil
		}
	}
	return fmt.Errorf("%s was created, but no client requested it, or the client's answer has another token", s.key)
}

// checkRewritten checks that a client asked for a new value of an owner key. If the value is
// unchanged, another call with the same lease may have taken the key over.
func (j *lockChecker) checkRewritten(name string, s queueKey, was cell, rev int64) error {
	lease := s.cell.Lease
	if _, guards := s.mode(); guards != 0 {
		lease = guards // such a call also takes the guard over
	}
	asked := 0
	for _, k := range j.claimsOf(name, lease) {
		if k.call > j.seen(rev) {
			continue
		}
		if k.method == byCampaign && k.value == s.cell.Value {
			return nil
		}
		asked++
	}
	if asked > 1 && s.cell.Value == was.Value {
		return nil
	}
	for _, x := range j.b.proclamations {
		if x.value == s.cell.Value && x.by.key == s.key && x.by.token == s.cell.Create && x.call <= j.seen(rev) {
			if x.known && (!x.accepted || x.rev != rev) {
				return fmt.Errorf("%s has a new value, but the answer to its Proclaim says otherwise: %v", s.key, x)
			}
			return nil
		}
	}
	return fmt.Errorf("%s has the new value %q, which no client with that token proclaimed", s.key, s.cell.Value)
}

// checkDeleted checks that there was a reason to delete an owner key: it was released, its client
// gave up, or its lease ended. A lease may end when its owner allows it or its TTL is over.
//
// A call that gives up deletes its owner key. It must not do so if another call with the same lease
// was told that it holds the lock with this key. The other call has either written the key again,
// or found that the first call had been answered (useExisting in server/lock). Clients that use
// transactions do neither.
func (j *lockChecker) checkDeleted(name string, was queueKey, rev int64) error {
	if _, guards := was.mode(); guards != 0 {
		return nil // holds checks that no owner key takes effect before its guard is gone
	}
	seen, token := j.seen(rev), was.cell.Create
	for _, x := range j.b.releases {
		if x.key == was.key && (x.token == 0 || x.token == token) && x.call <= seen && (!x.known || x.rev == rev) {
			return nil
		}
	}
	lasts, holder := time.Duration(0), (*claim)(nil)
	givenUp, relied := false, false
	for _, k := range j.claimsOf(name, was.cell.Lease) {
		told := k.known && k.held
		switch {
		case k.call > seen, told && k.token != token, k.method == byTxn && !told:
		case k.method == byStream && (!told || min(k.streamEnd, k.lost) <= seen):
			return nil // the client's end of a stream releases the lock, even if the stream reported nothing
		case told:
			lasts, holder = max(lasts, k.until), k
			relied = relied || k.method != byTxn
		default:
			givenUp = true // possibly, since the claim was not told that it holds the lock
		}
	}
	if givenUp && !relied {
		return nil
	}
	if x := j.leases[was.cell.Lease]; x != nil {
		if lasts = max(lasts, x.alive); x.mayEnd <= seen {
			return nil
		}
	}
	if seen < lasts {
		return fmt.Errorf("%s with token %d was deleted at %.4fs. No client released it, and its lease lasts at least until %.4fs. It belongs to: %v",
			was.key, token, seen.Seconds(), lasts.Seconds(), holder)
	}
	return nil
}

// checkClaim checks the answer to a claim.
func (j *lockChecker) checkClaim(k *claim) error {
	q := j.queues[k.name]
	if k.known && k.held {
		if err := j.checkHeld(q, k); err != nil {
			return err
		}
	} else if k.known && k.method == byTry && !j.wasTaken(q, k) {
		return fmt.Errorf("told that the lock is taken, although it was free")
	}
	if err := j.checkCleanup(q, k); err != nil {
		return err
	}
	if k.lost != never && k.reason != coorddpb.HoldReason_HOLD_REASON_LEASE_ENDED.String() && k.held {
		if c := j.r.at(k.key, k.lostAt); c.Create == k.token {
			return fmt.Errorf("told at revision %d that its owner key is gone (%s), but it existed", k.lostAt, k.reason)
		}
	}
	return j.checkNotified(q, k)
}

// checkHeld checks the answer that a claim holds the lock. At the revision of the answer, the owner
// key must exist and hold the lock.
func (j *lockChecker) checkHeld(q *lockQueue, k *claim) error {
	if k.rev > j.r.last || k.token > k.rev {
		return fmt.Errorf("told that it holds with token %d at revision %d, but the last revision is %d", k.token, k.rev, j.r.last)
	}
	if c := j.r.at(k.key, k.rev); c.Create != k.token || k.lease.id != c.Lease {
		return fmt.Errorf("told that it holds at revision %d, where its owner key did not exist", k.rev)
	}
	if !q.holds(k.token, k.rev) {
		holders, _ := split(q.all(k.rev))
		return fmt.Errorf("told that it holds at revision %d, where the holders were %v", k.rev, tokens(holders))
	}
	if newest := j.asked.newest(k.call); k.token <= newest && !j.sharesKey(k) {
		return fmt.Errorf("its owner key has create revision %d, although revision %d was answered before the call", k.token, newest)
	}
	return nil
}

// sharesKey reports whether an earlier claim with the same lease may have created the owner key of
// k.
func (j *lockChecker) sharesKey(k *claim) bool {
	return slices.ContainsFunc(j.claimsOf(k.name, k.lease.id), func(o *claim) bool { return o != k && o.call <= k.call })
}

// wasTaken reports whether a claim would have had to wait at some moment of its TryLock call.
func (j *lockChecker) wasTaken(q *lockQueue, k *claim) bool {
	if q == nil {
		return false
	}
	from := j.asked.newest(k.call)
	for i := max(q.changed(from), 0); i < len(q.revs) && q.revs[i] <= k.rev; i++ {
		holders, waiters := split(q.all(q.revs[i]))
		if len(holders) == 0 {
			continue
		}
		m, _ := holders[0].mode()
		if len(waiters) > 0 || m != k.mode || !m.shared && int64(len(holders)) >= m.limit {
			return true
		}
	}
	return false
}

// checkCleanup checks that a failed call, or a stream that its client has ended, leaves no owner key behind.
// There are exceptions: the outcome of the call's write or of an earlier one is unknown, the member
// of an earlier call stopped before it could delete the key, or another call with the same lease
// has written the key, too.
func (j *lockChecker) checkCleanup(q *lockQueue, k *claim) error {
	inVain := !(k.known && k.held) && k.back != never
	gaveBack := k.method == byStream && k.known && k.held && k.back != never
	if q == nil || !k.running || k.kept || k.lease.ttl == 0 || !inVain && !gaveBack || k.held && !k.known && k.gaveUp == k.back {
		return nil
	}
	c := j.r.at(fmt.Sprintf("%s/%x", k.name, k.lease.id), k.lastRev)
	if c.Version != 1 || j.seen(c.Create) < k.call || j.seen(c.Create) > k.gaveUp || k.outcomeUnknown() {
		return nil
	}
	others := slices.ContainsFunc(j.claimsOf(k.name, k.lease.id), func(o *claim) bool {
		return o != k && (o.back > k.call && o.call < k.back || o.known && o.held && o.token == c.Create || o.call < k.call && (o.outcomeUnknown() || !o.running || o.method == byTxn && !o.known))
	})
	if others || gaveBack && c.Create != k.token {
		return nil
	}
	return fmt.Errorf("its owner key with create revision %d still exists at revision %d, after the call", c.Create, k.lastRev)
}

// outcomeUnknown reports whether the error of a call leaves the outcome of its write open. Errors
// of proposals without a result do, and so does that of a member that must not answer from its wrong
// data: the write may have been applied before. The end of the client's context does not, because the
// write does not end with it.
func (k *claim) outcomeUnknown() bool {
	return k.timedOut() || k.err == errs.ErrStopped.Error() || k.err == errs.ErrDiverged.Error()
}

// timedOut reports whether a call ended because its write had no result in time. Such a call did
// not get as far as waiting for the lock.
func (k *claim) timedOut() bool {
	return slices.ContainsFunc([]error{errs.ErrTimeout, errs.ErrTimeoutDueToLeaderFail, errs.ErrTimeoutDueToConnectionLost},
		func(e error) bool { return e.Error() == k.err })
}

// checkNotified checks that a waiting client is notified when it holds the lock, and when its owner
// key is deleted. It skips owner keys that existed before the call, because the call may still be
// asking for them. It also skips calls whose write had no result, for example because a snapshot
// brought the write to their member.
func (j *lockChecker) checkNotified(q *lockQueue, k *claim) error {
	if q == nil || k.lease.id == 0 || k.method == byTxn || k.method == byTry || k.timedOut() {
		return nil
	}
	until := min(k.back, k.gaveUp)
	twice := slices.ContainsFunc(j.claimsOf(k.name, k.lease.id), func(o *claim) bool { return o != k && o.back > k.call && o.call < k.back })
	if twice || k.method == byStream && k.held {
		return nil
	}
	key := fmt.Sprintf("%s/%x", k.name, k.lease.id)
	for _, v := range j.r.keys[key] {
		if v.cell.Version != 1 || j.seen(v.rev) < k.call || j.seen(v.rev) > until {
			continue
		}
		if gone := q.deletedAt(key, v.rev); gone > 0 && j.late(j.seen(gone), until) && !j.recreated(key, gone, until) {
			return fmt.Errorf("not notified that its owner key was deleted at %.4fs, revision %d", j.seen(gone).Seconds(), gone)
		}
		if first := j.firstTurn(q, key, v.rev); first > 0 && j.late(j.seen(first), j.keyEnd(q, key, v.rev, until)) {
			return fmt.Errorf("not notified that it holds the lock since %.4fs, revision %d", j.seen(first).Seconds(), first)
		}
	}
	return nil
}

// recreated reports whether a key was written again after a revision and before until.
func (j *lockChecker) recreated(key string, rev int64, until time.Duration) bool {
	return slices.ContainsFunc(j.r.keys[key], func(v version) bool { return v.rev > rev && j.seen(v.rev) <= until })
}

// firstTurn returns the first revision at which the owner key with a token holds the lock, or 0 if
// it never does.
func (j *lockChecker) firstTurn(q *lockQueue, key string, token int64) int64 {
	for i := q.changed(token); i < len(q.revs); i++ {
		if q.holds(token, q.revs[i]) {
			return q.revs[i]
		}
		if j.r.at(key, q.revs[i]).Create != token {
			break
		}
	}
	return 0
}

// keyEnd returns the time at which an owner key was deleted, or until if that is earlier.
func (j *lockChecker) keyEnd(q *lockQueue, key string, token int64, until time.Duration) time.Duration {
	if gone := q.deletedAt(key, token); gone > 0 {
		return min(until, j.seen(gone))
	}
	return until
}

// late reports whether a client that could be notified at from must have been notified before
// until.
func (j *lockChecker) late(from, until time.Duration) bool {
	if until-j.c.lastDisturbance(from, until) > notifyWithin {
		return true
	}
	return j.b.settled != never && min(until, j.b.stopped)-max(from, j.b.settled) > notifyHealthy
}

// checkRelease checks the answer to a release.
func (j *lockChecker) checkRelease(x *release) error {
	if !x.known {
		return nil
	}
	if x.rev > j.r.last || x.rev < j.asked.newest(x.call) {
		return fmt.Errorf("answered at revision %d, but revision %d was answered before the call, and the last revision is %d", x.rev, j.asked.newest(x.call), j.r.last)
	}
	if c := j.r.at(x.key, x.rev); c.Version > 0 && (x.token == 0 || x.token == c.Create) {
		return fmt.Errorf("the owner key with token %d still exists", c.Create)
	}
	return nil
}

// checkList checks the holders and waiters of an answer.
func (j *lockChecker) checkList(x *lockList) error {
	if newest := j.asked.newest(x.call); x.rev > j.r.last || !x.stale && x.rev < newest {
		return fmt.Errorf("read at revision %d, but revision %d was answered before the call, and the last revision is %d", x.rev, newest, j.r.last)
	}
	var holders, waiters []queueKey
	if q := j.queues[x.name]; q != nil {
		holders, waiters = split(q.all(x.rev))
	}
	if !slices.Equal(x.holders, tokens(holders)) || !slices.Equal(x.waiters, tokens(waiters)) {
		return fmt.Errorf("at revision %d the holders are %v and the waiters %v", x.rev, tokens(holders), tokens(waiters))
	}
	return nil
}

func tokens(s []queueKey) (out []int64) {
	for _, x := range s {
		out = append(out, x.cell.Create)
	}
	return out
}

// checkTokens checks that no token was given to two leases.
func (j *lockChecker) checkTokens() {
	type held struct {
		name  string
		token int64
	}
	of := map[held]*claim{}
	for _, k := range j.b.claims {
		if !k.known || !k.held {
			continue
		}
		at := held{k.name, k.token}
		if o := of[at]; o != nil && o.lease != k.lease {
			j.c.violateAt(k.back, "token %d of %s was given to two claims: %v, and %v", k.token, k.name, o, k)
		}
		of[at] = k
	}
}

// checkResource checks the writes to a protected resource. Accepted tokens must not decrease. A
// refused client must have lost the lock to the client with the larger token.
func (j *lockChecker) checkResource(q *lockQueue, res *resource) (time.Duration, error) {
	var top *claim
	for _, x := range res.writes {
		switch {
		case x.accepted && top != nil && x.token < top.token:
			return x.at, fmt.Errorf("token %d was accepted after %d: %v", x.token, top.token, x.by)
		case x.accepted:
			top = x.by
		case top == nil || x.token >= top.token:
			return x.at, fmt.Errorf("token %d was refused without a reason: %v", x.token, x.by)
		default:
			if gone := q.deletedAt(x.by.key, x.token); gone == 0 || gone > top.rev {
				return x.at, fmt.Errorf("token %d holds the lock, but was refused because token %d was told that it holds the lock: %v, and %v", x.token, top.token, x.by, top)
			}
		}
	}
	return 0, nil
}
