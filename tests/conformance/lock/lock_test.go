// Package lock tests the lock and election services, and the
// client packages that build on the server: concurrency, leasing, namespace, mirror.
package lock

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/v3/concurrency"
	lockpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/codes"
)

func TestMain(m *testing.M) { target.Main(m) }

const leaseGone = "etcdserver: requested lease not found"

func ctx(t testing.TB) context.Context { return target.Ctx(t, 15*time.Second) }

func one(t testing.TB, flags ...string) (*target.Member, target.API) {
	t.Helper()
	m := target.Single(t, flags...)
	return m, m.API()
}

func lease(t testing.TB, a target.API, ttl int64) int64 {
	t.Helper()
	g, err := a.LeaseGrant(ctx(t), &pb.LeaseGrantRequest{TTL: ttl})
	target.Must(t, err)
	return g.ID
}

func revoke(t testing.TB, a target.API, id int64) {
	t.Helper()
	_, err := a.LeaseRevoke(ctx(t), &pb.LeaseRevokeRequest{ID: id})
	target.Must(t, err)
}

func lock(t testing.TB, a target.API, name string, id int64) string {
	t.Helper()
	r, err := a.Lock(ctx(t), &lockpb.LockRequest{Name: []byte(name), Lease: id})
	if err != nil {
		t.Fatalf("lock %s: %v", name, err)
	}
	return string(r.Key)
}

func unlock(t testing.TB, a target.API, key string) {
	t.Helper()
	_, err := a.Unlock(ctx(t), &lockpb.UnlockRequest{Key: []byte(key)})
	target.Must(t, err)
}

// queue returns the keys that stand in a queue, oldest first.
func queue(t testing.TB, a target.API, name string) []string {
	t.Helper()
	r, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte(name + "/"), RangeEnd: []byte(name + "0"), SortOrder: pb.RangeRequest_ASCEND, SortTarget: pb.RangeRequest_CREATE})
	target.Must(t, err)
	return strings.Fields(target.Keys(r.Kvs))
}

// waitQueue waits until n keys stand in a queue.
func waitQueue(t testing.TB, a target.API, name string, n int) []string {
	t.Helper()
	var q []string
	target.Until(t, 10*time.Second, fmt.Sprintf("%d keys under %s", n, name), func() bool {
		q = queue(t, a, name)
		return len(q) == n
	})
	return q
}

// result of a call that blocks.
type result struct {
	who string
	key string
	err error
}

// lockLater calls Lock in the background.
func lockLater(c context.Context, a target.API, who, name string, id int64, done chan<- result) {
	go func() {
		r, err := a.Lock(c, &lockpb.LockRequest{Name: []byte(name), Lease: id})
		done <- result{who, string(r.GetKey()), err}
	}()
}

func next(t testing.TB, done <-chan result) result {
	t.Helper()
	select {
	case r := <-done:
		return r
	case <-time.After(15 * time.Second):
		t.Fatal("nobody got the lock within 15 s")
		return result{}
	}
}

// quiet checks that nothing arrives for a moment.
func quiet(t testing.TB, done <-chan result) {
	t.Helper()
	select {
	case r := <-done:
		t.Fatalf("unexpected: %s, key %q, error %v", r.who, r.key, r.err)
	case <-time.After(300 * time.Millisecond):
	}
}

// A held lock is a key: name, slash, the lease in hex; it is empty and attached to the lease.
func TestLockKeyLayout(t *testing.T) {
	_, a := one(t)
	id := lease(t, a, 60)
	r, err := a.Lock(ctx(t), &lockpb.LockRequest{Name: []byte("my/lock"), Lease: id})
	target.Must(t, err)
	if want := fmt.Sprintf("my/lock/%x", id); string(r.Key) != want {
		t.Errorf("key %q, want %q", r.Key, want)
	}
	if r.Header.GetRevision() == 0 || r.Header.GetClusterId() == 0 || r.Header.GetMemberId() == 0 {
		t.Errorf("header %v", r.Header)
	}
	g, err := a.Range(ctx(t), &pb.RangeRequest{Key: r.Key})
	if err != nil || len(g.Kvs) != 1 || len(g.Kvs[0].Value) != 0 || g.Kvs[0].Lease != id || g.Kvs[0].Version != 1 {
		t.Errorf("%v %v", g, err)
	}
	unlock(t, a, string(r.Key))
	if q := queue(t, a, "my/lock"); len(q) != 0 {
		t.Errorf("after unlock: %v", q)
	}
}

// Lock is re-entrant by lease: the owner's second call returns at once with the same key,
// unchanged.
func TestLockReentrantByLease(t *testing.T) {
	_, a := one(t)
	id := lease(t, a, 60)
	k1 := lock(t, a, "l", id)
	before, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte(k1)})
	target.Must(t, err)
	if k2 := lock(t, a, "l", id); k2 != k1 {
		t.Errorf("second key %q, first %q", k2, k1)
	}
	after, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte(k1)})
	if err != nil || after.Kvs[0].CreateRevision != before.Kvs[0].CreateRevision || after.Kvs[0].Version != 1 {
		t.Errorf("%v %v", after, err)
	}
	// One unlock ends it, however often it was locked.
	unlock(t, a, k1)
	lock(t, a, "l", lease(t, a, 60))
}

// Two names do not block each other, and a lease may hold many locks.
func TestLocksAreIndependent(t *testing.T) {
	_, a := one(t)
	x, y := lease(t, a, 60), lease(t, a, 60)
	lock(t, a, "a", x)
	lock(t, a, "b", x)
	lock(t, a, "ab", y)
	lock(t, a, "c", y)
}

// Twenty waiters get the lock in the order in which they came.
func TestLockIsFIFO(t *testing.T) {
	_, a := one(t)
	held := lock(t, a, "l", lease(t, a, 120))
	done := make(chan result, 20)
	for i := range 20 {
		lockLater(target.Ctx(t, time.Minute), a, fmt.Sprint(i), "l", lease(t, a, 120), done)
		waitQueue(t, a, "l", i+2)
	}
	quiet(t, done)
	unlock(t, a, held)
	for i := range 20 {
		r := next(t, done)
		if r.err != nil || r.who != fmt.Sprint(i) {
			t.Fatalf("turn %d: %+v", i, r)
		}
		if q := queue(t, a, "l"); len(q) != 20-i || q[0] != r.key {
			t.Fatalf("turn %d holds %q, queue %v", i, r.key, q)
		}
		unlock(t, a, r.key)
	}
}

// A waiter that gives up takes its key out of the queue and does not disturb those before and
// behind it.
func TestLockWaiterCanceled(t *testing.T) {
	_, a := one(t)
	held := lock(t, a, "l", lease(t, a, 120))
	done := make(chan result, 3)
	c, cancel := context.WithCancel(target.Ctx(t, time.Minute))
	for i, who := range []string{"first", "quitter", "last"} {
		wc := target.Ctx(t, time.Minute)
		if who == "quitter" {
			wc = c
		}
		lockLater(wc, a, who, "l", lease(t, a, 120), done)
		waitQueue(t, a, "l", i+2)
	}
	cancel()
	if r := next(t, done); r.who != "quitter" || r.err == nil {
		t.Fatalf("%+v", r)
	}
	waitQueue(t, a, "l", 3)
	unlock(t, a, held)
	r := next(t, done)
	if r.who != "first" || r.err != nil {
		t.Fatalf("%+v", r)
	}
	quiet(t, done)
	unlock(t, a, r.key)
	if r := next(t, done); r.who != "last" || r.err != nil {
		t.Fatalf("%+v", r)
	}
}

// When the holder's lease runs out the next waiter gets the lock.
func TestLockPassesOnWhenLeaseExpires(t *testing.T) {
	_, a := one(t)
	start := time.Now()
	lock(t, a, "l", lease(t, a, 2))
	key := lock(t, a, "l", lease(t, a, 60))
	if d := time.Since(start); d < 2*time.Second {
		t.Errorf("the lock passed on after %v, before the lease of 2 s ran out", d)
	}
	if q := queue(t, a, "l"); !slices.Equal(q, []string{key}) {
		t.Errorf("queue %v", q)
	}
}

// Revoking the holder's lease passes the lock on at once.
func TestLockPassesOnWhenLeaseRevoked(t *testing.T) {
	_, a := one(t)
	id := lease(t, a, 60)
	lock(t, a, "l", id)
	done := make(chan result, 1)
	lockLater(ctx(t), a, "next", "l", lease(t, a, 60), done)
	waitQueue(t, a, "l", 2)
	revoke(t, a, id)
	if r := next(t, done); r.err != nil {
		t.Fatal(r.err)
	}
}

// A lock with a lease that does not exist is refused, and leaves no key.
func TestLockUnknownLease(t *testing.T) {
	_, a := one(t)
	_, err := a.Lock(ctx(t), &lockpb.LockRequest{Name: []byte("l"), Lease: 12345})
	target.WantStatus(t, "lock", err, codes.Unknown, leaseGone)
	if q := queue(t, a, "l"); len(q) != 0 {
		t.Errorf("queue %v", q)
	}
}

// Unlocking what is not locked succeeds and changes nothing.
func TestUnlockOfNothing(t *testing.T) {
	_, a := one(t)
	r, err := a.Unlock(ctx(t), &lockpb.UnlockRequest{Key: []byte("l/123")})
	if err != nil || r.Header.GetRevision() != 1 {
		t.Errorf("%v %v", r, err)
	}
}

// Unlock removes only locks; a plain key of that name stays.
func TestUnlockSparesData(t *testing.T) {
	target.SkipEtcd(t, "its Unlock deletes any key")
	_, a := one(t)
	_, err := a.Put(ctx(t), &pb.PutRequest{Key: []byte("data"), Value: []byte("v")})
	target.Must(t, err)
	a.Unlock(ctx(t), &lockpb.UnlockRequest{Key: []byte("data")})
	g, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte("data")})
	if err != nil || len(g.Kvs) != 1 {
		t.Errorf("the key was deleted: %v %v", g, err)
	}
}

// A lock without a lease gets one of 60 s, whose id is in the key.
func TestLockWithoutLease(t *testing.T) {
	_, a := one(t)
	key := lock(t, a, "l", 0)
	g, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte(key)})
	target.Must(t, err)
	id := g.Kvs[0].Lease
	if id == 0 || key != fmt.Sprintf("l/%x", id) {
		t.Errorf("key %q with lease %x", key, id)
	}
	l, err := a.LeaseTimeToLive(ctx(t), &pb.LeaseTimeToLiveRequest{ID: id})
	if err != nil || l.GrantedTTL != 60 || l.TTL < 55 {
		t.Errorf("%v %v", l, err)
	}
}

// A lock without a lease stays held while its caller stays connected.
func TestLockWithoutLeaseIsKeptAlive(t *testing.T) {
	t.Parallel()
	target.SkipEtcd(t, "it does not renew the lease of a lock without one")
	_, a := one(t)
	key := lock(t, a, "l", 0)
	g, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte(key)})
	target.Must(t, err)
	// Renewed at least every third of its 60 s, the lease never has less than 39 s left.
	for start := time.Now(); time.Since(start) < 23*time.Second; time.Sleep(time.Second) {
		l, err := a.LeaseTimeToLive(ctx(t), &pb.LeaseTimeToLiveRequest{ID: g.Kvs[0].Lease})
		if err != nil || l.TTL < 39 {
			t.Fatalf("after %v: %v %v", time.Since(start), l, err)
		}
	}
}

// A waiter whose own lease is revoked gets an error at once, though the holder stays.
func TestLockWaiterLosesItsLease(t *testing.T) {
	target.SkipEtcd(t, "its waiters notice a lost lease only when their turn comes")
	_, a := one(t)
	lock(t, a, "l", lease(t, a, 60))
	id := lease(t, a, 60)
	done := make(chan result, 1)
	lockLater(target.Ctx(t, time.Minute), a, "waiter", "l", id, done)
	waitQueue(t, a, "l", 2)
	revoke(t, a, id)
	select {
	case r := <-done:
		if r.err == nil || !strings.Contains(r.err.Error(), "mutex: session is expired") {
			t.Errorf("%+v", r)
		}
	case <-time.After(15 * time.Second):
		t.Error("the waiter still waits")
	}
}

// Locks obey authentication: the caller needs to read and write the lock's keys.
func TestLockUnderAuth(t *testing.T) {
	_, a := one(t, "--bcrypt-cost", "4")
	for _, u := range []string{"root", "u"} {
		_, err := a.UserAdd(ctx(t), &pb.AuthUserAddRequest{Name: u, Password: "pw"})
		target.Must(t, err)
	}
	_, err := a.RoleAdd(ctx(t), &pb.AuthRoleAddRequest{Name: "r"})
	target.Must(t, err)
	_, err = a.RoleGrantPermission(ctx(t), &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("mine/"), RangeEnd: []byte("mine0")}})
	target.Must(t, err)
	for u, r := range map[string]string{"root": "root", "u": "r"} {
		_, err = a.UserGrantRole(ctx(t), &pb.AuthUserGrantRoleRequest{User: u, Role: r})
		target.Must(t, err)
	}
	_, err = a.AuthEnable(ctx(t), &pb.AuthEnableRequest{})
	target.Must(t, err)
	tok, err := a.Authenticate(ctx(t), &pb.AuthenticateRequest{Name: "u", Password: "pw"})
	target.Must(t, err)
	u := target.WithToken(ctx(t), tok.Token)
	g, err := a.LeaseGrant(u, &pb.LeaseGrantRequest{TTL: 60})
	target.Must(t, err)
	r, err := a.Lock(u, &lockpb.LockRequest{Name: []byte("mine"), Lease: g.ID})
	target.Must(t, err)
	_, err = a.Lock(u, &lockpb.LockRequest{Name: []byte("other"), Lease: g.ID})
	target.WantStatus(t, "foreign lock", err, codes.Unknown, "etcdserver: permission denied")
	_, err = a.Lock(ctx(t), &lockpb.LockRequest{Name: []byte("mine"), Lease: g.ID})
	target.WantStatus(t, "no credentials", err, codes.Unknown, "etcdserver: user name is empty")
	_, err = a.Unlock(ctx(t), &lockpb.UnlockRequest{Key: r.Key})
	target.WantStatus(t, "unlock without credentials", err, codes.Unknown, "etcdserver: user name is empty")
	_, err = a.Unlock(u, &lockpb.UnlockRequest{Key: r.Key})
	target.Must(t, err)
}

// The lock service and the client's Mutex stand in one queue.
func TestServiceAndMutexShareAQueue(t *testing.T) {
	m, a := one(t)
	s, err := concurrency.NewSession(m.Client(), concurrency.WithTTL(60))
	target.Must(t, err)
	mu := concurrency.NewMutex(s, "l")
	target.Must(t, mu.Lock(ctx(t)))
	if want := fmt.Sprintf("l/%x", s.Lease()); mu.Key() != want {
		t.Errorf("key %q, want %q", mu.Key(), want)
	}
	done := make(chan result, 1)
	lockLater(ctx(t), a, "service", "l", lease(t, a, 60), done)
	waitQueue(t, a, "l", 2)
	quiet(t, done)
	target.Must(t, mu.Unlock(ctx(t)))
	r := next(t, done)
	target.Must(t, r.err)
	target.WantIs(t, "TryLock", mu.TryLock(ctx(t)), concurrency.ErrLocked)
	if q := queue(t, a, "l"); !slices.Equal(q, []string{r.key}) {
		t.Errorf("a failed TryLock left %v", q)
	}
	locked := make(chan error, 1)
	go func() { locked <- mu.Lock(ctx(t)) }()
	waitQueue(t, a, "l", 2)
	unlock(t, a, r.key)
	target.Must(t, <-locked)
}

// A lock taken through followers stays exclusive and in order while the leader dies.
func TestLockSurvivesLeaderDeath(t *testing.T) {
	c := target.Three(t)
	leader := c.Leader()
	var rest []target.API
	for _, m := range c.Members {
		if m != leader {
			rest = append(rest, m.API())
		}
	}
	held := lock(t, rest[0], "l", lease(t, rest[0], 60))
	done := make(chan result, 1)
	lockLater(target.Ctx(t, 20*time.Second), rest[1], "waiter", "l", lease(t, rest[1], 60), done)
	waitQueue(t, rest[0], "l", 2)
	quiet(t, done) // the waiter is waiting before its leader dies
	leader.Kill()
	c.Leader()
	quiet(t, done)
	target.Eventually(t, 10*time.Second, "unlock", func() error {
		_, err := rest[0].Unlock(target.Ctx(t, 2*time.Second), &lockpb.UnlockRequest{Key: []byte(held)})
		return err
	})
	if r := next(t, done); r.err != nil {
		t.Fatal(r.err)
	}
}

// Many clients on all members never hold one lock together.
func TestLockIsExclusive(t *testing.T) {
	c := target.Three(t)
	var mu sync.Mutex
	var wg sync.WaitGroup
	inside, turns := 0, 0
	for i := range 6 {
		a := c.Members[i%3].API()
		id := lease(t, a, 60)
		wg.Go(func() {
			for range 10 {
				r, err := a.Lock(target.Ctx(t, 20*time.Second), &lockpb.LockRequest{Name: []byte("l"), Lease: id})
				if err != nil {
					t.Errorf("client %d: %v", i, err)
					return
				}
				mu.Lock()
				if inside++; inside != 1 {
					t.Errorf("%d holders", inside)
				}
				mu.Unlock()
				time.Sleep(time.Millisecond)
				mu.Lock()
				inside--
				turns++
				mu.Unlock()
				if _, err := a.Unlock(ctx(t), &lockpb.UnlockRequest{Key: r.Key}); err != nil {
					t.Errorf("client %d: %v", i, err)
					return
				}
			}
		})
	}
	wg.Wait()
	if turns != 60 {
		t.Errorf("%d turns, want 60", turns)
	}
}
