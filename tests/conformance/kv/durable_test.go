package kv

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// acked contains the acknowledged writes: the value and revision of each of their keys.
type acked struct {
	mu    sync.Mutex
	kv    map[string]string
	rev   map[string]int64
	maybe map[string]map[string]bool // values whose puts failed since: they may be there or not
	max   int64
}

func newAcked() *acked {
	return &acked{kv: map[string]string{}, rev: map[string]int64{}, maybe: map[string]map[string]bool{}}
}

// hammer writes with several writers while during runs, and notes what became of each put.
func hammer(t *testing.T, a *acked, members []*target.Member, round int, during func()) {
	ctx, stop := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for w := range 8 {
		r := members[w%len(members)].Raw(t)
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				k, v := fmt.Sprintf("w%d/%d", w, i%50), fmt.Sprintf("%d.%d", round, i)
				p, err := r.Put(ctx, &pb.PutRequest{Key: []byte(k), Value: []byte(v)})
				a.mu.Lock()
				if err != nil {
					if a.maybe[k] == nil {
						a.maybe[k] = map[string]bool{}
					}
					a.maybe[k][v] = true
					a.mu.Unlock()
					return
				}
				a.kv[k], a.rev[k] = v, p.Header.Revision
				delete(a.maybe, k)
				a.max = max(a.max, p.Header.Revision)
				a.mu.Unlock()
			}
		})
	}
	during()
	stop()
	wg.Wait()
}

// check reads back everything acknowledged.
func (a *acked) check(t *testing.T, r *target.Raw) {
	t.Helper()
	g := r.List(&pb.RangeRequest{Key: []byte("w"), RangeEnd: []byte("x")})
	if g.Header.Revision < a.max {
		t.Errorf("revision went back from %d to %d", a.max, g.Header.Revision)
	}
	got := map[string]string{}
	for _, kv := range g.Kvs {
		got[string(kv.Key)] = string(kv.Value)
	}
	for k, rev := range a.rev {
		if v := got[k]; v != a.kv[k] && !a.maybe[k][v] {
			t.Errorf("%s = %q, acknowledged %q at revision %d", k, v, a.kv[k], rev)
		}
	}
}

// A single member killed during writes has every acknowledged write when it is back, and its
// revision never goes back.
func TestKillOneKeepsAcknowledged(t *testing.T) {
	c := target.One(t)
	m := c.Members[0]
	a := newAcked()
	for round := range 4 {
		hammer(t, a, c.Members, round, func() {
			time.Sleep(time.Duration(150+100*round) * time.Millisecond)
			m.Kill()
		})
		m.Start()
		m.WaitReady()
		r := m.Raw(t)
		a.check(t, r)
		if rev := r.Set("probe", ""); rev <= a.max {
			t.Errorf("new put at revision %d, but %d was already given", rev, a.max)
		}
	}
	if a.max < 50 {
		t.Errorf("only %d revisions were written: the test shows little", a.max)
	}
}

// A killed leader loses no acknowledged write, and neither does a cluster whose members are all
// killed.
func TestKillThreeKeepsAcknowledged(t *testing.T) {
	c := target.Three(t)
	a := newAcked()
	for round := range 3 {
		leader := c.Leader()
		hammer(t, a, c.Members, round, func() {
			time.Sleep(300 * time.Millisecond)
			if round == 0 {
				leader.Kill()
				time.Sleep(300 * time.Millisecond)
				leader.Start()
				return
			}
			c.RebootAll()
		})
		c.WaitReady()
		for _, m := range c.Members {
			a.check(t, m.Raw(t))
		}
		if rev := c.Members[0].Raw(t).Set("probe", ""); rev <= a.max {
			t.Errorf("new put at revision %d, but %d was already given", rev, a.max)
		}
	}
	c.WantSameData(t)
}

// A member that stops on SIGTERM comes back with everything.
func TestStopKeepsData(t *testing.T) {
	m := target.Single(t)
	r := m.Raw(t)
	for i := range 100 {
		r.Set(fmt.Sprint("k", i), fmt.Sprint(i))
	}
	r.Del("k0", "")
	rev := r.Rev()
	m.Stop()
	m.Start()
	m.WaitReady()
	r = m.Raw(t)
	g := r.List(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
	if g.Count != 99 || g.Header.Revision != rev {
		t.Errorf("%d keys at revision %d, want 99 at %d", g.Count, g.Header.Revision, rev)
	}
	r.WantValue("k57", "57")
}

// A follower that was down while the others wrote and compacted catches up to the same content.
func TestFollowerCatchesUp(t *testing.T) {
	c := target.Three(t, "--snapshot-count", "50", "--snapshot-catchup-entries", "20")
	f := c.Follower()
	f.Kill()
	r := c.Leader().Raw(t)
	for i := range 300 {
		r.Set(fmt.Sprint("k", i%40), fmt.Sprint(i))
	}
	r.Del("k0", "k1")
	rev := r.Rev()
	r.CompactTo(rev - 10)
	f.Start()
	f.WaitReady()
	fr := f.Raw(t)
	g := fr.List(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Serializable: true})
	if g.Header.Revision != rev || g.Count != 39 {
		t.Errorf("follower has %d keys at revision %d, want 39 at %d", g.Count, g.Header.Revision, rev)
	}
	fr.WantValue("k39", "279")
	c.WantSameData(t)
	if got := fr.Set("new", ""); got != rev+1 {
		t.Errorf("next revision %d, want %d", got, rev+1)
	}
}
