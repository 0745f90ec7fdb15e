package lease

import (
	"fmt"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func putLease(k string, id clientv3.LeaseID) clientv3.Op {
	return clientv3.OpPut(k, "", clientv3.WithLease(id))
}

// Leases, their keys and their end are the same at all members, and keepalives work through each.
func TestThroughEachMember(t *testing.T) {
	t.Parallel()
	c := target.Three(t)
	var rs []*target.Raw
	for _, m := range c.Members {
		rs = append(rs, m.Raw(t))
	}
	id := rs[0].Grant(0, 3)
	rs[1].SetLease("k", "", id)
	for i, end := 0, time.Now().Add(4*time.Second); time.Now().Before(end); i++ {
		if ttl, err := rs[i%3].Renew(id); err != nil || ttl != 3 {
			t.Fatalf("renewal: TTL %d, %v", ttl, err)
		}
		time.Sleep(300 * time.Millisecond)
	}
	for i, r := range rs {
		l := r.TTL(id)
		if l.GrantedTTL != 3 || l.TTL > 3 || len(l.Keys) != 1 {
			t.Errorf("%s: %v", c.Members[i].Name, l)
		}
		r.WantValue("k", "")
	}
	for _, r := range rs {
		gone(t, r, id, 8*time.Second)
		r.WantMissing("k")
		if l := r.TTL(id); l.TTL != -1 {
			t.Errorf("%v", l)
		}
	}
}

// A change of leader, by transfer or death, ends no lease before its time; afterwards it still
// ends.
func TestLeaderChangeKeepsLeases(t *testing.T) {
	t.Parallel()
	c := target.Three(t)
	r := c.Members[0].Raw(t)
	begin := time.Now()
	short, long := r.Grant(0, 4), r.Grant(0, 1000)
	r.SetLease("short", "", short)
	r.SetLease("long", "", long)
	for _, m := range c.Members[1:] {
		c.Move(t, m)
	}
	c.Members[2].Kill()
	c.WaitReady()
	for _, m := range c.Members[:2] {
		r := m.Raw(t)
		if l := r.TTL(long); l.GrantedTTL != 1000 || l.TTL < 950 || l.TTL > 1003 || len(l.Keys) != 1 {
			t.Errorf("%s: long lease %v", m.Name, l)
		}
	}
	target.Until(t, 14*time.Second, "the short lease's key is gone", func() bool {
		k := r.Get("short")
		if k == nil && time.Since(begin) < 4*time.Second {
			t.Error("the lease ended before its time")
		}
		return k == nil
	})
	if ttl, err := r.Renew(long); err != nil || ttl != 1000 {
		t.Errorf("renewal: TTL %d, %v", ttl, err)
	}
}

// Time to live at any member is never below -1 nor above the grant while a lease runs out.
func TestRemainingNeverAbsurd(t *testing.T) {
	t.Parallel()
	c := target.Three(t)
	var rs []*target.Raw
	for _, m := range c.Members {
		rs = append(rs, m.Raw(t))
	}
	id := rs[0].Grant(0, minTTL)
	last := int64(minTTL)
	for i, end := 0, time.Now().Add(10*time.Second); last >= 0; i++ {
		l := rs[i%3].TTL(id)
		if l.TTL < -1 || l.TTL > last {
			t.Fatalf("%d s remain after %d s remained: %v", l.TTL, last, l)
		}
		if last = l.TTL; l.GrantedTTL == 0 {
			break
		}
		last = max(last, 0)
		if time.Now().After(end) {
			t.Fatal("the lease does not end")
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// After all members are killed the leases are there again at all of them, with their keys.
func TestAllKilledKeepsLeases(t *testing.T) {
	c := target.Three(t)
	r := c.Members[0].Raw(t)
	for i := range 10 {
		r.SetLease(fmt.Sprint("k", i), "", r.Grant(int64(100+i), 1000))
	}
	r.Revoke(105)
	c.RebootAll()
	for _, m := range c.Members {
		r := m.Raw(t)
		if got := len(ids(r, t)); got != 9 {
			t.Errorf("%s has %d leases, want 9", m.Name, got)
		}
		for i := range 10 {
			want := fmt.Sprint("k", i)
			if i == 5 {
				want = ""
			}
			if got := keysOf(r, int64(100+i)); got != want {
				t.Errorf("%s: lease %d has keys %q, want %q", m.Name, 100+i, got, want)
			}
		}
	}
	c.WantSameData(t)
}
