package sim

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
)

// The tests of this file pass invalid and valid histories to lockChecker, the resource, and the
// model of locks.

// lockScenario is a history of locks that a test creates, in milliseconds of virtual time. Revision
// n is seen at 10n.
type lockScenario struct {
	t       *testing.T
	c       *cluster
	b       *lockBook
	version map[string]cell
}

const plain = lockPrefix + "plain"

func newLockScenario(t *testing.T) *lockScenario {
	c := newTestCluster(t, nil)
	return &lockScenario{t, c, &lockBook{c: c, resources: map[string]*resource{}, settled: never, stopped: never}, map[string]cell{}}
}

func ms(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func (s *lockScenario) next() int64 { return s.c.ledger.complete() + 1 }

// put adds the next revision, which puts an owner key.
func (s *lockScenario) put(name string, lease int64, value string) int64 {
	key, rev := fmt.Sprintf("%s/%x", name, lease), s.next()
	x := cell{value, rev, rev, 1, lease}
	if was := s.version[key]; was.Version > 0 {
		x.Create, x.Version = was.Create, was.Version+1
	}
	s.version[key] = x
	s.add(rev, event{key: key, cell: x})
	return rev
}

// remove adds the next revision, which deletes an owner key.
func (s *lockScenario) remove(name string, lease int64) int64 {
	key, rev := fmt.Sprintf("%s/%x", name, lease), s.next()
	delete(s.version, key)
	s.add(rev, event{key: key, tombstone: true, cell: cell{Mod: rev}})
	return rev
}

func (s *lockScenario) add(rev int64, e event) {
	s.t.Helper()
	if err := s.c.ledger.add(rev, []event{e}, ms(int(rev)*10), "w"); err != nil {
		s.t.Fatal(err)
	}
}

// addClaim adds a claim by a call of Lock from call to back, with a lease that lasts until alive.
func (s *lockScenario) addClaim(lease int64, call, back, alive int) *claim {
	x := &lockLease{id: lease, ttl: time.Second, alive: ms(alive), mayEnd: never, ended: never}
	for _, old := range s.b.leases {
		if old.id == lease {
			x = old
		}
	}
	k := &claim{
		by: fmt.Sprintf("asker %d", lease), name: plain, method: byCall, lease: x,
		call: ms(call), back: ms(back), gaveUp: never, lost: never, streamEnd: never, running: true, lastRev: int64(back / 10),
	}
	s.b.leases, s.b.claims = append(s.b.leases, x), append(s.b.claims, k)
	return k
}

// addHolder adds a claim that was told that it holds the lock with a token since a revision.
func (s *lockScenario) addHolder(lease int64, call, back, alive int, token, rev int64) *claim {
	k := s.addClaim(lease, call, back, alive)
	k.known, k.held, k.heldAt, k.token, k.rev, k.until = true, true, k.back, token, rev, ms(alive)
	k.key = fmt.Sprintf("%s/%x", k.name, lease)
	return k
}

// addRelease adds an acknowledged release.
func (s *lockScenario) addRelease(k *claim, token int64, call, back int, rev int64) *release {
	x := &release{by: k.by, name: k.name, key: k.key, token: token, call: ms(call), back: ms(back), known: true, rev: rev}
	s.b.releases = append(s.b.releases, x)
	return x
}

// violations returns all violations that lockChecker and porcupine find.
func (s *lockScenario) violations() string {
	r, bad := s.c.ledger.play()
	for _, err := range bad {
		s.t.Fatal(err)
	}
	newLockChecker(s.b, r, func(int64, time.Duration) bool { return false }).check()
	broken, _ := s.b.linearize(linearizeFor)
	var out []string
	for _, v := range append(s.c.violations, broken...) {
		out = append(out, v.What)
	}
	return strings.Join(out, "\n")
}

// handOver adds a holder who releases the lock, and a waiter who acquires it then. Their owner keys
// have the revisions 2 and 3 and are deleted at 4 and 5.
func handOver(s *lockScenario) (first, second *claim) {
	s.put(plain, 1, "")
	s.put(plain, 2, "")
	s.remove(plain, 1)
	s.remove(plain, 2)
	first, second = s.addHolder(1, 10, 21, 900, 2, 2), s.addHolder(2, 25, 42, 900, 3, 4)
	s.addRelease(first, 2, 39, 41, 4)
	s.addRelease(second, 3, 49, 51, 5)
	return first, second
}

func TestLockChecker(t *testing.T) {
	for name, tc := range map[string]struct {
		do   func(s *lockScenario)
		want []string // empty if no violation is expected
	}{
		"valid": {do: func(s *lockScenario) { handOver(s) }},
		"an answer before the lock is free": {func(s *lockScenario) {
			_, second := handOver(s)
			second.rev, second.back, second.heldAt = 3, ms(31), ms(31)
		}, []string{"told that it holds at revision 3, where the holders were [2]", "are not linearizable"}},
		"an answer after the owner key was deleted": {func(s *lockScenario) {
			_, second := handOver(s)
			second.rev = 5
		}, []string{"where its owner key did not exist"}},
		"an answer with an owner key that never existed": {func(s *lockScenario) {
			handOver(s)
			s.addHolder(7, 60, 61, 900, 5, 5)
		}, []string{"where its owner key did not exist"}},
		"one token for two claims": {func(s *lockScenario) {
			handOver(s)
			s.addHolder(9, 25, 43, 900, 3, 4).key = plain + "/2"
		}, []string{"was given to two claims"}},
		"an owner key without a request": {func(s *lockScenario) {
			handOver(s)
			s.put(plain, 7, "")
			s.remove(plain, 7)
		}, []string{"but no client requested it"}},
		"an owner key with another mode than requested": {func(s *lockScenario) {
			handOver(s)
			s.addClaim(7, 50, 75, 0).err = "cancelled"
			s.put(plain, 7, "\x00coordd-lock shared")
			s.remove(plain, 7)
		}, []string{"but no client requested it"}},
		"an owner key at the end of the run": {func(s *lockScenario) {
			handOver(s)
			s.addClaim(7, 50, 75, 0).err, s.b.claims[2].running = "cancelled", false
			s.put(plain, 7, "")
		}, []string{"still in its queue at the end"}},
		"a cancelled call leaves its owner key": {func(s *lockScenario) {
			handOver(s)
			s.addClaim(7, 50, 65, 0).err = "cancelled"
			s.put(plain, 7, "")
			s.remove(plain, 7)
		}, []string{"its owner key with create revision 6 still exists"}},
		"a call that timed out leaves its owner key": {func(s *lockScenario) {
			handOver(s)
			s.addClaim(7, 50, 65, 0).err = context.DeadlineExceeded.Error() // a deadline does not end the write
			s.put(plain, 7, "")
			s.remove(plain, 7)
		}, []string{"its owner key with create revision 6 still exists"}},
		"a call that failed with a leader change leaves its owner key": {func(s *lockScenario) {
			handOver(s)
			s.addClaim(7, 50, 65, 0).err = errs.ErrLeaderChanged.Error() // not an error of a write
			s.put(plain, 7, "")
			s.remove(plain, 7)
		}, []string{"its owner key with create revision 6 still exists"}},
		"a write with an unknown outcome leaves an owner key": {do: func(s *lockScenario) {
			handOver(s)
			s.addClaim(7, 50, 65, 0).err = errs.ErrTimeoutDueToLeaderFail.Error()
			s.put(plain, 7, "")
			s.remove(plain, 7)
		}},
		"a write through a member that learns that its data are wrong leaves an owner key": {do: func(s *lockScenario) {
			handOver(s)
			s.addClaim(7, 50, 65, 0).err = errs.ErrDiverged.Error()
			s.put(plain, 7, "")
			s.remove(plain, 7)
		}},
		"a write with an unknown outcome is applied during the next call": {do: func(s *lockScenario) {
			handOver(s)
			s.addClaim(7, 20, 45, 0).err = errs.ErrStopped.Error()
			s.addClaim(7, 50, 75, 0).err = "cancelled"
			s.put(plain, 7, "")
			s.put(plain, 7, "")
			s.remove(plain, 7)
		}},
		"a transaction with an unknown outcome is applied during the next call": {do: func(s *lockScenario) {
			handOver(s)
			s.addClaim(7, 20, 45, 0).err, s.b.claims[2].method = context.DeadlineExceeded.Error(), byTxn
			s.addClaim(7, 50, 65, 0).err = context.DeadlineExceeded.Error()
			s.put(plain, 7, "")
			s.remove(plain, 7)
		}},
		"a write of a member that lost power is seen during the next call": {do: func(s *lockScenario) {
			handOver(s)
			s.addClaim(7, 20, 45, 0).err, s.b.claims[2].running = "cancelled", false
			s.addClaim(7, 50, 65, 0).err = "busy"
			s.put(plain, 7, "")
			s.remove(plain, 7)
		}},
		"a cancelled call deletes its owner key": {do: func(s *lockScenario) {
			handOver(s)
			s.addClaim(7, 50, 75, 0).err = "cancelled"
			s.put(plain, 7, "")
			s.remove(plain, 7)
		}},
		"a late release deletes a later owner key": {func(s *lockScenario) {
			handOver(s)
			s.put(plain, 1, "")
			s.addHolder(1, 55, 61, 900, 6, 6)
			s.addRelease(s.b.claims[0], 2, 65, 71, 7) // the token of the first claim
			s.remove(plain, 1)
		}, []string{"with token 6 was deleted at 0.0700s. No client released it"}},
		"a late release deletes nothing": {do: func(s *lockScenario) {
			handOver(s)
			s.addRelease(s.b.claims[0], 2, 55, 56, 5)
		}},
		"an acknowledged release without effect": {func(s *lockScenario) {
			first, _ := handOver(s)
			s.addRelease(first, 2, 26, 31, 3)
		}, []string{"the owner key with token 2 still exists"}},
		"a cancelled call deletes the owner key of another call": {func(s *lockScenario) {
			handOver(s)
			s.addClaim(7, 55, 65, 900).err = "cancelled"
			s.put(plain, 7, "")
			s.addHolder(7, 62, 64, 900, 6, 6)
			s.remove(plain, 7)
		}, []string{"with token 6 was deleted at 0.0700s. No client released it"}},
		"a cancelled call deletes the owner key that a transaction found": {do: func(s *lockScenario) {
			handOver(s)
			s.addClaim(7, 55, 65, 900).err = "cancelled"
			s.put(plain, 7, "")
			s.addHolder(7, 62, 64, 900, 6, 6).method = byTxn
			s.remove(plain, 7)
		}},
		"the end of a stream deletes a later owner key": {func(s *lockScenario) {
			first, _ := handOver(s)
			first.method, first.streamEnd = byStream, ms(39)
			s.put(plain, 1, "")
			s.addHolder(1, 55, 61, 900, 6, 6)
			s.remove(plain, 1)
		}, []string{"with token 6 was deleted at 0.0700s. No client released it"}},
		"a member releases the lock of a stream that it has ended": {func(s *lockScenario) {
			handOver(s)
			s.put(plain, 7, "")
			k := s.addHolder(7, 55, 61, 900, 6, 6)
			k.method, k.kept = byStream, true
			s.remove(plain, 7)
		}, []string{"with token 6 was deleted at 0.0700s. No client released it"}},
		"a lease that ends early": {func(s *lockScenario) {
			handOver(s)
			s.put(plain, 7, "")
			s.addHolder(7, 55, 61, 80, 6, 6)
			s.remove(plain, 7)
		}, []string{"its lease lasts at least until 0.0800s"}},
		"a lease that ends on time": {do: func(s *lockScenario) {
			handOver(s)
			s.put(plain, 7, "")
			s.addHolder(7, 55, 61, 70, 6, 6)
			s.remove(plain, 7)
		}},
		"a lease that was revoked": {do: func(s *lockScenario) {
			handOver(s)
			s.put(plain, 7, "")
			s.addHolder(7, 55, 61, 80, 6, 6).lease.mayEnd = ms(65)
			s.remove(plain, 7)
		}},
		"two holders at the same time": {func(s *lockScenario) {
			// The ledger is valid, but the second claim is told that it holds the lock before the
			// first can have lost it.
			first, second := handOver(s)
			second.back, second.heldAt = ms(35), ms(35)
			s.b.releases[0].call = ms(38)
			first.until = ms(900)
		}, []string{"are not linearizable"}},
		"a token that is older than what was answered": {func(s *lockScenario) {
			_, second := handOver(s)
			second.call = ms(60)
			second.back, second.heldAt = ms(70), ms(70)
		}, []string{"its owner key has create revision 3, although revision 5 was answered before the call"}},
		"TryLock fails while the lock is free": {func(s *lockScenario) {
			handOver(s)
			k := s.addClaim(7, 60, 61, 0)
			k.method, k.known, k.rev = byTry, true, 5
		}, []string{"although it was free"}},
		"TryLock fails while the lock is held": {do: func(s *lockScenario) {
			handOver(s)
			k := s.addClaim(7, 22, 24, 0)
			k.method, k.known, k.rev = byTry, true, 3
		}},
		"a stream reports the loss of an existing owner key": {func(s *lockScenario) {
			first, _ := handOver(s)
			first.method, first.back, first.lastRev = byStream, ms(45), 4
			first.lost, first.lostAt, first.reason = ms(31), 3, coorddpb.HoldReason_HOLD_REASON_REPLACED.String()
		}, []string{"told at revision 3 that its owner key is gone"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLockScenario(t)
			tc.do(s)
			expect(t, s.violations(), tc.want)
		})
	}
}

// TestLeaseEnd checks that leaseEnd never returns a time after the actual end of the lease. A
// member counts the remaining TTL down by its own clock since it last asked. The lease expires by
// the clock of the leader, which may be the fastest.
func TestLeaseEnd(t *testing.T) {
	even := shape{ticks: []time.Duration{ms(100), ms(100), ms(100)}}
	skewed := shape{ticks: []time.Duration{ms(96), ms(116), ms(89)}}
	for name, tc := range map[string]struct {
		shape shape
		own   time.Duration // TTL of the client's own lease; 0 for a session
		asked int64         // requested TTL of the session
		ttl   time.Duration // actual TTL
	}{
		"equal clocks":                   {even, 5 * time.Second, 0, 5 * time.Second},
		"a session, equal clocks":        {even, 0, 3, 3 * time.Second},
		"other clocks":                   {skewed, 5 * time.Second, 0, 5 * time.Second},
		"a session":                      {skewed, 0, 2, 2 * time.Second},
		"a session with the minimum TTL": {skewed, 0, 1, 2 * time.Second},
		"a long lease":                   {skewed, 25 * time.Second, 0, 25 * time.Second},
	} {
		k := &contender{c: &cluster{shape: tc.shape}}
		x := &claim{lease: &lockLease{ttl: tc.own}}
		_, fastest := tc.shape.rates()
		ends, least := time.Duration(float64(tc.ttl)/fastest), tc.shape.shortest(tc.ttl)
		for passed := time.Duration(0); passed < tc.ttl; passed += ms(10) {
			got := k.leaseEnd(x, tc.asked, passed, (tc.ttl - passed).Milliseconds())
			if got > ends || got < least {
				t.Fatalf("%s: TTL %v, remaining %v, renewed %v ago: got an end %v after the renewal, want at most %v, and at least %v",
					name, tc.ttl, tc.ttl-passed, passed, got, ends, least)
			}
		}
		if got := k.leaseEnd(x, tc.asked, time.Minute, 0); got != 0 {
			t.Errorf("%s: got the end %v for a remaining TTL of 0", name, got)
		}
	}
}

// expect checks that got contains all wanted texts, or is empty if there are none.
func expect(t *testing.T, got string, want []string) {
	t.Helper()
	if len(want) == 0 && got != "" {
		t.Errorf("found %s", got)
	}
	for _, w := range want {
		if !strings.Contains(got, w) {
			t.Errorf("found %q, not %q", got, w)
		}
	}
}

// TestLockCheckerIsPatient checks that waiters must be notified in time, but only if there is no
// disturbance.
func TestLockCheckerIsPatient(t *testing.T) {
	const late = 12200 // longer than notifyWithin after revision 4, which is seen at 40
	for name, tc := range map[string]struct {
		until     int
		disturbed int
		gone      bool
		err       error // nil means cancelled
		want      []string
	}{
		"holds the lock, and is not notified":            {until: late, want: []string{"it holds the lock since 0.0400s"}},
		"holds the lock for a short time":                {until: 900},
		"holds the lock, but a fault has just begun":     {until: late, disturbed: 900},
		"owner key deleted, and not notified":            {until: late + 100, gone: true, want: []string{"its owner key was deleted at 0.0500s"}},
		"owner key deleted, and the member stops late":   {until: late + 100, gone: true, err: errs.ErrStopped, want: []string{"its owner key was deleted at 0.0500s"}},
		"owner key deleted, and the write has no result": {until: late + 100, gone: true, err: errs.ErrTimeoutDueToLeaderFail},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLockScenario(t)
			s.put(plain, 1, "")
			s.put(plain, 2, "")
			s.remove(plain, 1)
			first := s.addHolder(1, 10, 21, 900, 2, 2)
			s.addRelease(first, 2, 39, 41, 4)
			k := s.addClaim(2, 25, tc.until, 9000)
			k.err, k.running = "cancelled", false
			if tc.err != nil {
				k.err = tc.err.Error()
			}
			if tc.gone {
				s.remove(plain, 2)
			} else {
				s.add(5, event{key: "r/0", cell: cell{"v", 5, 5, 1, 0}})
				if err := s.c.ledger.add(6, []event{{key: plain + "/2", tombstone: true, cell: cell{Mod: 6}}}, ms(tc.until), "w"); err != nil {
					t.Fatal(err)
				}
			}
			if tc.disturbed > 0 {
				s.c.disturbed = []time.Duration{ms(tc.disturbed)}
			}
			expect(t, s.violations(), tc.want)
		})
	}
}

// TestWhoHolds checks who holds the lock in queues of all kinds.
func TestWhoHolds(t *testing.T) {
	const mark = "\x00coordd-lock"
	for name, tc := range map[string]struct {
		values  []string // of leases 1, 2, …
		holders int
	}{
		"exclusive":                      {[]string{"", ""}, 1},
		"shared, then exclusive":         {[]string{mark + " shared", mark + " shared", "", mark + " shared"}, 2},
		"exclusive, then shared":         {[]string{"", mark + " shared"}, 1},
		"a semaphore":                    {[]string{mark + " limit=2", mark + " limit=2", mark + " limit=2"}, 2},
		"a semaphore that is not shared": {[]string{mark + " limit=2", ""}, 1},
		"a guard of a deleted owner key": {[]string{mark + " guards=63", ""}, 1},
		"a candidate's value":            {[]string{"shared", "limit=2"}, 1},
	} {
		s := newLockScenario(t)
		for i, v := range tc.values {
			s.put(plain, int64(i+1), v)
		}
		r, _ := s.c.ledger.play()
		holders, waiters := split(lockQueues(r)[plain].all(r.last))
		if len(holders) != tc.holders || len(holders)+len(waiters) != len(tc.values) {
			t.Errorf("%s: the holders are %v and the waiters %v", name, tokens(holders), tokens(waiters))
		}
	}
	s := newLockScenario(t)
	at := s.next()
	if err := s.c.ledger.add(at, []event{
		{key: plain + "/1", cell: cell{mark + " guard=2", at, at, 1, 1}}, {key: plain + "/2", cell: cell{mark + " guards=1", at, at, 1, 2}},
	}, 1, "w"); err != nil {
		t.Fatal(err)
	}
	s.remove(plain, 1)
	r, _ := s.c.ledger.play()
	q := lockQueues(r)[plain]
	if all := q.all(at); len(all) != 1 || all[0].cell.Lease != 1 {
		t.Errorf("the queue contains a guard whose owner key exists: %v", all)
	}
	if q.holds(at, at+1) || len(q.all(at+1)) != 1 {
		t.Errorf("a guard whose owner key was deleted is not in the queue, or holds the lock: %v", q.all(at+1))
	}
}

func TestListChecker(t *testing.T) {
	for name, tc := range map[string]struct {
		list lockList
		want []string
	}{
		"valid":                       {lockList{rev: 3, holders: []int64{2}, waiters: []int64{3}}, nil},
		"holder and waiter exchanged": {lockList{rev: 3, holders: []int64{3}, waiters: []int64{2}}, []string{"the holders are [2] and the waiters [3]"}},
		"one missing":                 {lockList{rev: 3, holders: []int64{2}}, []string{"the holders are [2] and the waiters [3]"}},
		"stale":                       {lockList{rev: 3, call: ms(60), holders: []int64{2}, waiters: []int64{3}}, []string{"revision 5 was answered before the call"}},
		"stale, but serializable":     {lockList{rev: 3, call: ms(60), stale: true, holders: []int64{2}, waiters: []int64{3}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLockScenario(t)
			handOver(s)
			tc.list.name = plain
			s.b.lists = append(s.b.lists, &tc.list)
			expect(t, s.violations(), tc.want)
		})
	}
}

func TestResource(t *testing.T) {
	s := newLockScenario(t)
	first, second := handOver(s)
	for _, x := range []struct {
		by   *claim
		want bool
	}{{first, true}, {second, true}, {first, false}, {second, true}} {
		if got := s.b.write(x.by); got != x.want {
			t.Errorf("a write with token %d was accepted: %v", x.by.token, got)
		}
	}
	expect(t, s.violations(), nil)
	s.b.resources[plain].writes[2].accepted = true
	expect(t, s.violations(), []string{"token 2 was accepted after 3"})

	s = newLockScenario(t)
	first, second = handOver(s)
	second.rev = 3 // it was told so while the first claim held the lock
	s.b.write(second)
	s.b.write(first)
	expect(t, s.violations(), []string{"token 2 holds the lock, but was refused because token 3"})
}
