package integration

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

// shortTimeouts are arguments for quick elections.
var shortTimeouts = []string{"--heartbeat-interval", "50", "--election-timeout", "500"}

// writer puts 0, 1, 2 … into keys of its own, one after another, and records which puts were
// acknowledged.
type writer struct {
	name  string
	acked []int
	next  int
	count atomic.Int64 // the length of acked, for other goroutines
}

// run writes until ctx ends.
func (w *writer) run(ctx context.Context, kv clientv3.KV) {
	for ctx.Err() == nil {
		short, cancel := context.WithTimeout(ctx, 2*time.Second)
		if _, err := kv.Put(short, w.key(w.next), fmt.Sprint(w.next)); err == nil {
			w.acked = append(w.acked, w.next)
			w.count.Add(1)
		}
		cancel()
		w.next++
	}
}

// await waits until n more writes were acknowledged.
func (w *writer) await(t *testing.T, n int64) {
	t.Helper()
	want := w.count.Load() + n
	cluster.Eventually(t, cluster.StartLimit, func() error {
		if have := w.count.Load(); have < want {
			return fmt.Errorf("%d writes of %s were acknowledged, want %d", have, w.name, want)
		}
		return nil
	})
}

func (w *writer) key(n int) string { return fmt.Sprintf("%s/%06d", w.name, n) }

// check returns an error if an acknowledged write is missing.
func (w *writer) check(ctx context.Context, c clientv3.KV) error {
	got, err := c.Get(ctx, w.name+"/", clientv3.WithPrefix())
	if err != nil {
		return err
	}
	have := map[string]string{}
	for _, kv := range got.Kvs {
		have[string(kv.Key)] = string(kv.Value)
	}
	for _, n := range w.acked {
		if v := have[w.key(n)]; v != fmt.Sprint(n) {
			return fmt.Errorf("%s was acknowledged with %d, but is %q now", w.key(n), n, v)
		}
	}
	return nil
}

// TestKillAll kills all members repeatedly while clients write. All acknowledged writes must
// remain.
func TestKillAll(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 3, shortTimeouts...)
	writers := []*writer{{name: "a"}, {name: "b"}, {name: "c"}, {name: "d"}}
	for round := range 5 {
		ctx, cancel := context.WithCancel(limited(t))
		var busy sync.WaitGroup
		for i, w := range writers {
			kv := c.Etcd(t, i%3)
			busy.Go(func() { w.run(ctx, kv) })
		}
		for _, w := range writers {
			w.await(t, 1)
		}
		select { // the duration only determines how much is written
		case <-ctx.Done():
		case <-time.After(400 * time.Millisecond):
		}
		c.Kill()
		cancel()
		busy.Wait()
		c.Start(t)
		for _, w := range writers {
			if err := w.check(limited(t), c.Etcd(t)); err != nil {
				t.Errorf("round %d: %v", round, err)
			}
		}
	}
	c.SameHash(t, 20*time.Second)
}

// TestKillAfterEachWrite kills a single member right after each acknowledgement.
func TestKillAfterEachWrite(t *testing.T) {
	t.Parallel()
	m := cluster.NewMember(t, "only")
	m.Restart(t)
	for i := range 12 {
		c := memberClient(t, m)
		put, err := c.Put(limited(t), fmt.Sprint(i), "v")
		m.Kill()
		if err != nil {
			t.Fatal(err)
		}
		m.Restart(t)
		got := must.Get(memberClient(t, m).Get(limited(t), "\x00", clientv3.WithFromKey()))(t)
		if len(got.Kvs) != i+1 || got.Header.Revision != put.Header.Revision {
			t.Fatalf("after %d writes up to revision %d there are %d keys at revision %d", i+1, put.Header.Revision, len(got.Kvs), got.Header.Revision)
		}
	}
	if err := m.Crashed(); err != nil {
		t.Error(err)
	}
}

func memberClient(t *testing.T, m *cluster.Member) *clientv3.Client {
	t.Helper()
	return (&cluster.Cluster{Members: []*cluster.Member{m}}).Etcd(t)
}

// TestWatchOverRestarts checks that watches of both clients continue while each member is killed,
// without missing or repeated events.
func TestWatchOverRestarts(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 3, shortTimeouts...)
	ctx := limited(t)
	first := must.Get(c.Etcd(t).Put(ctx, "w/start", ""))(t).Header.Revision + 1
	etcd := c.Etcd(t).Watch(ctx, "w/", clientv3.WithPrefix(), clientv3.WithRev(first))
	native := c.Native(t).Watch(ctx, "w/", client.WithPrefix(), client.WithRev(first))
	defer native.Close()

	w := &writer{name: "w"}
	writing, stop := context.WithCancel(ctx)
	var busy sync.WaitGroup
	kv := c.Etcd(t)
	busy.Go(func() { w.run(writing, kv) })
	for _, m := range c.Members {
		w.await(t, 4)
		m.Kill()
		m.Restart(t)
		c.Leader(t)
	}
	w.await(t, 4)
	stop()
	busy.Wait()
	all := must.Get(c.Etcd(t).Get(ctx, "w/", clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortAscend)))(t).Kvs[1:]
	if len(all) < len(w.acked) {
		t.Fatalf("%d writes were acknowledged, but %d exist", len(w.acked), len(all))
	}
	// right reports whether this is event n. The put that was cancelled may take effect after all others.
	right := func(n int, key []byte, revision int64) bool {
		if n < len(all) {
			return revision == all[n].ModRevision && string(key) == string(all[n].Key)
		}
		return revision > all[len(all)-1].ModRevision
	}
	for n, e := range collect(t, etcd, len(all)) {
		if !right(n, e.Kv.Key, e.Kv.ModRevision) {
			t.Fatalf("etcd's client: event %d is %v, but the keys are %v", n, e, all)
		}
	}
	for n := 0; n < len(all); {
		for _, e := range must.Get(native.Next(ctx))(t).Events {
			if !right(n, e.Kv.Key, e.Kv.ModRevision) {
				t.Fatalf("package client: event %d is %v, but the keys are %v", n, e, all)
			}
			n++
		}
	}
	if err := w.check(ctx, c.Etcd(t)); err != nil {
		t.Error(err)
	}
}

// TestKeepAliveOverKill checks that leases survive kills of the leader if one of the clients keeps
// them alive, and expire on time when it stops.
func TestKeepAliveOverKill(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 3, shortTimeouts...)
	ctx := limited(t)
	etcd, native := c.Etcd(t), c.Native(t)
	const ttl = 4
	a, b, left := must.Get(etcd.Grant(ctx, ttl))(t), must.Get(etcd.Grant(ctx, ttl))(t), must.Get(etcd.Grant(ctx, ttl))(t)
	for name, id := range map[string]clientv3.LeaseID{"a": a.ID, "b": b.ID, "left": left.ID} {
		must.Get(etcd.Put(ctx, "l/"+name, "", clientv3.WithLease(id)))(t)
	}
	kept, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := must.Get(etcd.KeepAlive(kept, a.ID))(t)
	keeper := native.KeepAlive(ctx, client.LeaseID(b.ID))
	defer keeper.Close()
	for end, kills := time.Now().Add(3*ttl*time.Second), 0; time.Now().Before(end); {
		if kills < 2 {
			leader := c.Leader(t)
			leader.Kill()
			leader.Restart(t)
			kills++
		}
		select {
		case r, ok := <-answers:
			if !ok || r.TTL <= 0 {
				t.Fatalf("etcd's client lost its lease: %v", r)
			}
		case <-keeper.Done():
			t.Fatalf("package client lost its lease: %v", keeper.Err())
		case <-time.After(time.Until(end)):
		}
	}
	if got := must.Get(etcd.Get(ctx, "l/", clientv3.WithPrefix()))(t); len(got.Kvs) != 2 || string(got.Kvs[0].Key) != "l/a" || string(got.Kvs[1].Key) != "l/b" {
		t.Errorf("unexpected keys: %v", got.Kvs)
	}
	cancel()
	keeper.Close()
	cluster.Eventually(t, 3*ttl*time.Second, func() error {
		if got := must.Get(etcd.Get(ctx, "l/", clientv3.WithPrefix()))(t); len(got.Kvs) > 0 {
			return fmt.Errorf("remaining keys: %v", got.Kvs)
		}
		return nil
	})
}

// TestHeldLeaderRevokesNothing pauses a leader while its leases are renewed elsewhere. The old
// leader must not revoke them when it continues.
func TestHeldLeaderRevokesNothing(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 3, shortTimeouts...)
	ctx := limited(t)
	old := c.Leader(t)
	var others []int
	for i, m := range c.Members {
		if m != old {
			others = append(others, i)
		}
	}
	cl := c.Etcd(t, others...)
	lease := must.Get(cl.Grant(ctx, 4))(t)
	must.Get(cl.Put(ctx, "k", "v", clientv3.WithLease(lease.ID)))(t)
	answers := must.Get(cl.KeepAlive(ctx, lease.ID))(t)
	old.Pause()
	begin := time.Now()
	for time.Since(begin) < 8*time.Second { // twice the TTL
		if r, ok := <-answers; !ok || r.TTL <= 0 {
			t.Fatalf("the lease was lost while the leader was paused: %v", r)
		}
	}
	old.Resume()
	for time.Since(begin) < 12*time.Second {
		if r, ok := <-answers; !ok || r.TTL <= 0 {
			t.Fatalf("the lease was lost after the leader continued: %v", r)
		}
	}
	if got := must.Get(c.Etcd(t).Get(ctx, "k"))(t); len(got.Kvs) != 1 {
		t.Error("the key of the lease was deleted")
	}
}

// TestNegativeLeaseOverRestart checks that a negative lease id is accepted or refused in the same
// way before and after a restart.
func TestNegativeLeaseOverRestart(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 3, shortTimeouts...)
	granted, err := c.Native(t).Grant(limited(t), 600, nativeLeaseID(-5))
	usable := err == nil
	if usable {
		must.Get(c.Native(t).Put(limited(t), "k", "v", client.WithLease(client.LeaseID(granted.ID))))(t)
	}
	c.Kill()
	c.Start(t)
	for i := range c.Members {
		r := must.Get(c.Etcd(t, i).TimeToLive(limited(t), -5))(t)
		if (r.TTL > 0) != usable {
			t.Errorf("member %d returns %v after the restart; granted before: %v", i, r, usable)
		}
	}
	c.SameHash(t, 20*time.Second)
}

// TestCatchUpBySnapshot kills or pauses a member while the others release their WAL. The member
// must then catch up with a snapshot.
func TestCatchUpBySnapshot(t *testing.T) {
	t.Parallel()
	const released = `"released the WAL`
	flags := []string{"--snapshot-count", "100", "--snapshot-catchup-entries", "50", "--log-level", "debug"}
	c := cluster.New(t, 3, append(flags, shortTimeouts...)...)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	for round, away := range []func(m *cluster.Member){(*cluster.Member).Kill, (*cluster.Member).Pause} {
		victim := c.Members[0]
		if c.Leader(t) == victim {
			victim = c.Members[1]
		}
		away(victim)
		var others []int
		for i, m := range c.Members {
			if m != victim {
				others = append(others, i)
			}
		}
		cl := c.Etcd(t, others...)
		write := func(n int) {
			var puts errgroup.Group
			puts.SetLimit(50) // one after the other takes minutes on a busy machine
			for i := range n {
				puts.Go(func() error {
					_, err := cl.Put(ctx, fmt.Sprintf("s/%d/%d", round, i%700), strings.Repeat("v", 1000))
					return err
				})
			}
			if err := puts.Wait(); err != nil {
				t.Fatal(err)
			}
		}
		begin := time.Now()
		write(1000)
		// The leader keeps what a member needs until it has been silent for a while, at two releases of the WAL.
		for time.Since(begin) < 2*time.Second {
			write(100)
		}
		releases := func() int {
			return min(strings.Count(c.Members[others[0]].Log(), released), strings.Count(c.Members[others[1]].Log(), released))
		}
		for before := releases(); releases() < before+3; {
			write(100)
		}
		must.Get(cl.Delete(ctx, fmt.Sprintf("s/%d/1", round), clientv3.WithPrefix()))(t)
		rev := must.Get(cl.Get(ctx, "s/"))(t).Header.Revision
		must.Get(cl.Compact(ctx, rev-500))(t)
		victim.Resume()
		if !victim.Running() {
			victim.Restart(t)
		}
		c.SameHash(t, 30*time.Second)
		cluster.Eventually(t, cluster.StartLimit, func() error {
			if !strings.Contains(victim.Log(), `"applied snapshot"`) {
				return fmt.Errorf("round %d: %s caught up without a snapshot", round, victim.Name)
			}
			return nil
		})
		own := (&cluster.Cluster{Members: []*cluster.Member{victim}}).Etcd(t)
		if got := must.Get(own.Get(ctx, "s/", clientv3.WithPrefix(), clientv3.WithCountOnly()))(t); got.Count == 0 {
			t.Errorf("round %d: %s has no keys", round, victim.Name)
		}
	}
	// The contents of the snapshot must survive the next kill.
	c.Kill()
	c.Start(t)
	c.SameHash(t, 20*time.Second)
}

// TestNoMajority checks a member without a majority. It must answer serializable reads, refuse
// other requests, and continue when the others are back.
func TestNoMajority(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 3, shortTimeouts...)
	ctx := limited(t)
	must.Get(c.Etcd(t).Put(ctx, "k", "v"))(t)
	c.SameHash(t, 20*time.Second)
	c.Members[1].Kill()
	c.Members[2].Kill()
	alone := c.Etcd(t, 0)
	if got := must.Get(alone.Get(ctx, "k", clientv3.WithSerializable()))(t); len(got.Kvs) != 1 {
		t.Errorf("a serializable read returned %v", got)
	}
	short, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	if _, err := alone.Put(short, "k", "lost"); err == nil {
		t.Error("a put without a majority was acknowledged")
	}
	if _, err := alone.Get(short, "k"); err == nil {
		t.Error("a linearizable read without a majority was answered")
	}
	watch := alone.Watch(clientv3.WithRequireLeader(ctx), "k")
	select {
	case r, ok := <-watch:
		if ok && r.Err() == nil {
			t.Errorf("a watch that requires a leader received %v", r)
		}
	case <-time.After(20 * time.Second):
		t.Error("a watch that requires a leader did not end without one")
	}
	c.Start(t)
	cluster.Eventually(t, 30*time.Second, func() error {
		short, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_, err := alone.Put(short, "k", "back")
		return err
	})
	if !c.Members[0].Running() {
		t.Error("the member ended")
	}
}

// TestKillWhileFounding kills a member at different moments of its first start. The next start must
// create the cluster.
func TestKillWhileFounding(t *testing.T) {
	t.Parallel()
	for delay := 5 * time.Millisecond; delay < 120*time.Millisecond; delay += 5 * time.Millisecond {
		m := cluster.NewMember(t, "m")
		if err := m.Start(); err != nil {
			t.Fatal(err)
		}
		select {
		case <-t.Context().Done():
		case <-time.After(delay):
		}
		m.Kill()
		m.Restart(t)
		must.Get(memberClient(t, m).Put(limited(t), "k", "v"))(t)
		m.Kill()
	}
}

// TestStatusWithoutMajority asks for the status of all members when most of them are down.
func TestStatusWithoutMajority(t *testing.T) {
	c := cluster.New(t, 3, shortTimeouts...)
	catchUp(t, c) // with the client URLs of the others
	for _, m := range c.Members[1:] {
		m.Kill()
	}
	// Wait until the last member has noticed it.
	cluster.Eventually(t, startLimit, func() error {
		r, err := c.Etcd(t, 0).Status(t.Context(), c.Endpoints(0)[0])
		if err == nil && r.Leader != 0 {
			err = fmt.Errorf("the member has the leader %x", r.Leader)
		}
		return err
	})
	r := cluster.Run(t, startLimit, "endpoint", "status", "--cluster", "--endpoints", c.Endpoints(0)[0])
	out := r.Stdout + r.Stderr // errors are on the standard error
	for i := range c.Members {
		if address := c.Endpoints(i)[0]; !strings.Contains(out, address) {
			t.Errorf("%s is missing in %s", address, out)
		}
	}
}
