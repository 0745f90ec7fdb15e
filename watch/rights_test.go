package watch

import (
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/coordd/coordd/auth"
)

// rights lets everybody watch, until it denies that to the user ann.
type rights struct {
	denied atomic.Bool
	checks atomic.Int64
}

func (r *rights) mayWatch(c *auth.Caller, _, _ []byte) error {
	r.checks.Add(1)
	if r.denied.Load() && c.User == "ann" {
		return errors.New("denied")
	}
	return nil
}

// watchAs opens a stream with a watcher for each of the keys 0 to n-1, which is also its id.
func watchAs(t *testing.T, d *db, user string, n int) *reading {
	s := d.open(StreamOptions{})
	for i := range n {
		create(t, s, CreateOptions{Caller: &auth.Caller{User: user}, Key: fmt.Append(nil, i)})
		want(t, s, fmt.Sprintf("%d@%d created", i, d.rev))
	}
	return s
}

// holdSweep keeps Recheck from starting a sweep, as if one were running and got no CPU time.
func holdSweep(h *Hub) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sweeping = true
}

// The apply loop checks only the watchers that get an event, and each of them once.
func TestRevocationChecksOnlyReceivers(t *testing.T) {
	var r rights
	d := testDB(t, Options{MayWatch: r.mayWatch})
	ann, bob := watchAs(t, d, "ann", 1000), watchAs(t, d, "bob", 1000)
	holdSweep(d.hub)
	r.checks.Store(0)
	r.denied.Store(true)
	d.hub.Recheck()
	if n := r.checks.Load(); n != 0 {
		t.Errorf("Recheck has checked %d watchers, want none", n)
	}
	d.put("7", "a")
	want(t, bob, "7@2 7=a@2")
	d.put("7", "b")
	want(t, bob, "7@3 7=b@3")
	want(t, ann, "7@1 canceled denied")
	quiet(t, ann)
	if n := r.checks.Load(); n != 2 {
		t.Errorf("got %d checks, want one for each of the two watchers of the key", n)
	}
}

// The events of a new store reach watchers without Publish.
func TestRevocationBeforeSwap(t *testing.T) {
	var r rights
	d := testDB(t, Options{MayWatch: r.mayWatch})
	ann, bob := watchAs(t, d, "ann", 1), watchAs(t, d, "bob", 1)
	holdSweep(d.hub)
	r.denied.Store(true)
	d.hub.Recheck()
	d.txn(op{key: "0", value: "a"})
	d.swap()
	want(t, bob, "0@2 0=a@2")
	want(t, ann, "0@2 canceled denied")
	quiet(t, ann)
}

// The sweep cancels idle watchers, also those that it had passed before the revocation.
func TestRevocationCancelsIdleWatchers(t *testing.T) {
	const n = 4 * lockedWatchers
	var r rights
	d := testDB(t, Options{MayWatch: r.mayWatch})
	ann, bob := watchAs(t, d, "ann", n), watchAs(t, d, "bob", n)
	d.hub.Recheck()
	for r.checks.Load() == 2*n {
		runtime.Gosched()
	}
	r.denied.Store(true)
	d.hub.Recheck()
	var canceled []string
	for i := range n {
		canceled = append(canceled, fmt.Sprintf("%d@1 canceled denied", i))
	}
	wantSet(t, ann, canceled...)
	d.hub.sweeper.Wait()
	quiet(t, bob)
}
