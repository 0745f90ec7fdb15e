package kv

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A leader cut off from the others acknowledges no write and answers no linearizable read; healed
// it has what they wrote.
func TestIsolatedLeader(t *testing.T) {
	t.Parallel()
	c, links := target.Linked(t, 3)
	old := c.Leader()
	r := old.Raw(t)
	r.Set("k", "before")
	links.Cut(old)
	lost := make(chan error, 1)
	go func() {
		_, err := r.Put(target.Ctx(t, 4*time.Second), &pb.PutRequest{Key: []byte("lost"), Value: []byte("x")})
		lost <- err
	}()
	var other *target.Raw
	for _, m := range c.Members {
		if m != old {
			other = m.Raw(t)
		}
	}
	target.Until(t, 10*time.Second, "the others write", func() bool {
		_, err := other.Put(target.Ctx(t, time.Second), &pb.PutRequest{Key: []byte("k"), Value: []byte("after")})
		return err == nil
	})
	for range 3 {
		g, err := r.Range(target.Ctx(t, 500*time.Millisecond), &pb.RangeRequest{Key: []byte("k")})
		if err == nil && string(g.Kvs[0].Value) != "after" {
			t.Errorf("a leader without followers answers with the old value %q", g.Kvs[0].Value)
		}
	}
	if g := r.List(&pb.RangeRequest{Key: []byte("k"), Serializable: true}); string(g.Kvs[0].Value) != "before" {
		t.Errorf("serializable read gives %v", g.Kvs)
	}
	if err := <-lost; err == nil {
		t.Error("a leader without followers acknowledged a write")
	}
	links.Heal(old)
	target.Until(t, 10*time.Second, "the old leader has what the others wrote", func() bool {
		g, err := r.Range(target.Ctx(t, time.Second), &pb.RangeRequest{Key: []byte("k")})
		return err == nil && string(g.Kvs[0].Value) == "after"
	})
	c.WantSameData(t)
}

// A leader that was paused and replaced answers no linearizable read with what was true before the
// pause.
func TestPausedLeaderReadsNothingOld(t *testing.T) {
	c := target.Three(t, "--heartbeat-interval", "50", "--election-timeout", "500")
	for i := range 3 {
		old := c.Leader()
		r := old.Raw(t)
		r.Set("k", fmt.Sprint("old", i))
		var other *target.Raw
		for _, m := range c.Members {
			if m != old {
				other = m.Raw(t)
			}
		}
		old.Signal(syscall.SIGSTOP)
		target.Until(t, 10*time.Second, "the others write", func() bool {
			_, err := other.Put(target.Ctx(t, time.Second), &pb.PutRequest{Key: []byte("k"), Value: fmt.Append(nil, "new", i)})
			return err == nil
		})
		answers := make(chan string, 20)
		for range cap(answers) {
			go func() {
				g, err := r.Range(target.Ctx(t, 5*time.Second), &pb.RangeRequest{Key: []byte("k")})
				if err != nil {
					answers <- "error"
					return
				}
				answers <- string(g.Kvs[0].Value)
			}()
		}
		time.Sleep(50 * time.Millisecond) // the reads wait at the paused process
		old.Signal(syscall.SIGCONT)
		for range cap(answers) {
			if v := <-answers; v != fmt.Sprint("new", i) && v != "error" {
				t.Errorf("round %d: a read sent after the write gives %q", i, v)
			}
		}
		c.WaitReady()
	}
}

// A member that was cut off long enough to need the whole store has the same content afterwards,
// and serves it.
func TestWholeStoreToMember(t *testing.T) {
	c, links := target.Linked(t, 3, "--snapshot-count", "50", "--snapshot-catchup-entries", "20")
	r := c.Leader().Raw(t)
	id := r.Grant(0, 1000)
	for i := range 20 {
		r.SetLease(fmt.Sprint("k", i), "old", id)
	}
	cut := c.Follower()
	cr := cut.Raw(t)
	links.Cut(cut)
	for i := range 250 {
		r.Set(fmt.Sprint("k", i%15), fmt.Sprint(i))
	}
	r.Del("k2", "k3")
	rev := r.Rev()
	r.CompactTo(rev - 5)
	links.Heal(cut)
	target.Until(t, 10*time.Second, "the member has caught up", func() bool {
		g, err := cr.Range(cr.Ctx(), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Serializable: true})
		return err == nil && g.Header.Revision == rev
	})
	c.WantSameData(t)
	cr.WantValue("k14", "239")
	cr.WantMissing("k2")
	cr.WantValue("k19", "old")
	if got := len(cr.TTL(id).Keys); got != 5 {
		t.Errorf("the lease has %d keys, want 5", got)
	}
	if got := cr.Set("new", ""); got != rev+1 {
		t.Errorf("next revision %d, want %d", got, rev+1)
	}
	// It leads as well as the others.
	c.Move(t, cut)
	if got := cr.Set("new", "2"); got != rev+2 {
		t.Errorf("next revision %d, want %d", got, rev+2)
	}
	c.WantSameData(t)
}
