// Package kv tests reads, writes, deletes and compaction of single keys and ranges.
package kv

import (
	"fmt"
	"math"
	"math/rand"
	"sort"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestMain(m *testing.M) { target.Main(m) }

// A new store is at revision 1; each change takes exactly one revision, and nothing else takes any.
func TestRevisionRules(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	if rev := r.Rev(); rev != 1 {
		t.Fatalf("a new store is at revision %d, want 1", rev)
	}
	want := int64(1)
	check := func(what string, got, grow int64) {
		t.Helper()
		want += grow
		if got != want {
			t.Fatalf("%s: header revision %d, want %d", what, got, want)
		}
		if now := r.Rev(); now != want {
			t.Fatalf("%s: store at revision %d, want %d", what, now, want)
		}
	}
	check("first put", r.Set("a", "1"), 1)
	check("second put", r.Set("b", "1"), 1)
	check("the same value again", r.Set("b", "1"), 1)
	_, rev := r.Del("none", "")
	check("delete of nothing", rev, 0)
	_, rev = r.Del("z", "a")
	check("delete of an inverted interval", rev, 0)
	check("txn of reads", r.Do(target.Then(target.OpGet("a", ""))).Header.Revision, 0)
	check("txn that deletes nothing", r.Do(target.Then(target.OpDel("none", ""))).Header.Revision, 0)
	check("txn with an empty branch", r.Do(&pb.TxnRequest{Failure: []*pb.RequestOp{target.OpPut("a", "2")}}).Header.Revision, 0)
	check("txn of two puts", r.Do(target.Then(target.OpPut("c", "1"), target.OpPut("d", "1"))).Header.Revision, 1)
	g, err := r.LeaseGrant(r.Ctx(), &pb.LeaseGrantRequest{TTL: 60})
	if err != nil {
		t.Fatal(err)
	}
	check("grant of a lease", g.Header.Revision, 0)
	v, err := r.LeaseRevoke(r.Ctx(), &pb.LeaseRevokeRequest{ID: g.ID})
	if err != nil {
		t.Fatal(err)
	}
	check("revoke of a lease without keys", v.Header.Revision, 0)
	c, err := r.Compact(r.Ctx(), &pb.CompactionRequest{Revision: 2})
	if err != nil {
		t.Fatal(err)
	}
	check("compaction", c.Header.Revision, 0)
	n, rev := r.Del("a", "c")
	if n != 2 {
		t.Errorf("deleted %d keys, want 2", n)
	}
	check("delete of two keys", rev, 1)
	id := r.Grant(0, 60)
	r.SetLease("l1", "", id)
	check("put with a lease", r.SetLease("l2", "", id), 2)
	v, err = r.LeaseRevoke(r.Ctx(), &pb.LeaseRevokeRequest{ID: id})
	if err != nil {
		t.Fatal(err)
	}
	check("revoke of a lease with two keys", v.Header.Revision, 1)
}

// A key's version counts its puts and starts again at 1 after a delete; its create and mod
// revisions follow.
func TestKeyRevisions(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	want := func(version, create, mod int64) {
		t.Helper()
		kv := r.Get("k")
		if kv == nil || kv.Version != version || kv.CreateRevision != create || kv.ModRevision != mod {
			t.Errorf("%v, want version %d, created %d, modified %d", kv, version, create, mod)
		}
	}
	first := r.Set("k", "1")
	want(1, first, first)
	r.Set("other", "1")
	second := r.Set("k", "2")
	want(2, first, second)
	r.Del("k", "")
	r.WantMissing("k")
	third := r.Set("k", "3")
	want(1, third, third)
	fourth := r.Do(target.Then(target.OpPut("x", ""), target.OpPut("k", "4"), target.OpPut("y", ""))).Header.Revision
	want(2, third, fourth)
}

// Every answer's header names the cluster, the member and the term, and the revision of the store.
func TestHeaders(t *testing.T) {
	c := target.Three(t)
	r := c.Members[0].Raw(t)
	ml, err := r.MemberList(r.Ctx(), &pb.MemberListRequest{Linearizable: true})
	if err != nil {
		t.Fatal(err)
	}
	old := r.Set("k", "1")
	now := r.Set("k", "2")
	terms, members := map[uint64]bool{}, map[uint64]bool{}
	for _, m := range c.Members {
		r := m.Raw(t)
		id := uint64(0)
		for _, x := range ml.Members {
			if x.Name == m.Name {
				id = x.ID
			}
		}
		check := func(what string, h *pb.ResponseHeader, rev int64) {
			t.Helper()
			if h == nil || h.ClusterId != ml.Header.ClusterId || h.MemberId != id || h.RaftTerm == 0 || h.Revision != rev {
				t.Fatalf("%s: header %v, want cluster %d, member %d, revision %d", what, h, ml.Header.ClusterId, id, rev)
			}
			terms[h.RaftTerm], members[h.MemberId] = true, true
		}
		check("range", r.List(&pb.RangeRequest{Key: []byte("k")}).Header, now)
		check("range of the past", r.List(&pb.RangeRequest{Key: []byte("k"), Revision: old}).Header, now)
		check("serializable range", r.List(&pb.RangeRequest{Key: []byte("k"), Serializable: true}).Header, now)
		check("empty range", r.List(&pb.RangeRequest{Key: []byte("none")}).Header, now)
		p, err := r.Put(r.Ctx(), &pb.PutRequest{Key: []byte("k")})
		if err != nil {
			t.Fatal(err)
		}
		now++
		check("put", p.Header, now)
		d, err := r.DeleteRange(r.Ctx(), &pb.DeleteRangeRequest{Key: []byte("none")})
		if err != nil {
			t.Fatal(err)
		}
		check("delete of nothing", d.Header, now)
		check("txn", r.Do(target.Then(target.OpPut("a", ""))).Header, now+1)
		now++
		check("txn without change", r.Do(&pb.TxnRequest{}).Header, now)
	}
	if len(terms) != 1 || len(members) != 3 {
		t.Errorf("terms %v and members %v in headers, want one term and three members", terms, members)
	}
}

// Concurrent puts get revisions of their own without gaps, whatever member takes them.
func TestConcurrentPutsTakeDistinctRevisions(t *testing.T) {
	c := target.Three(t)
	const writers, each = 9, 20
	revs := make(chan int64, writers*each)
	var wg sync.WaitGroup
	for w := range writers {
		r := c.Members[w%3].Raw(t)
		wg.Go(func() {
			last := int64(0)
			for i := range each {
				p, err := r.Put(r.Ctx(), &pb.PutRequest{Key: fmt.Appendf(nil, "%d/%d", w, i)})
				if err != nil {
					t.Error(err)
					return
				}
				if p.Header.Revision <= last {
					t.Errorf("put got revision %d after %d", p.Header.Revision, last)
				}
				last = p.Header.Revision
				revs <- last
			}
		})
	}
	wg.Wait()
	close(revs)
	seen := map[int64]bool{}
	for rev := range revs {
		if seen[rev] || rev < 2 || rev > writers*each+1 {
			t.Errorf("revision %d given twice or out of 2..%d", rev, writers*each+1)
		}
		seen[rev] = true
	}
	if len(seen) != writers*each {
		t.Errorf("%d revisions, want %d", len(seen), writers*each)
	}
	c.WantSameData(t)
}

// A linearizable read through any member sees every write that was answered before it began.
func TestLinearizableReadSeesLastWrite(t *testing.T) {
	c := target.Three(t)
	var rs []*target.Raw
	for _, m := range c.Members {
		rs = append(rs, m.Raw(t))
	}
	for i := range 60 {
		v := fmt.Sprint(i)
		rev := rs[i%3].Set("k", v)
		for j := 1; j <= 2; j++ {
			g := rs[(i+j)%3].List(&pb.RangeRequest{Key: []byte("k")})
			if string(g.Kvs[0].Value) != v || g.Header.Revision < rev {
				t.Fatalf("read %q at revision %d after %q was written at %d", g.Kvs[0].Value, g.Header.Revision, v, rev)
			}
		}
	}
}

// Without a majority a serializable read still answers, while a linearizable read and a write fail
// and change nothing.
func TestSerializableReadNeedsNoMajority(t *testing.T) {
	t.Parallel()
	c := target.Three(t, "--heartbeat-interval", "50", "--election-timeout", "500")
	c.Members[0].Raw(t).Set("k", "1")
	r := c.Members[0].Raw(t)
	r.WantValue("k", "1")
	c.Members[1].Kill()
	c.Members[2].Kill()
	target.Until(t, 10*time.Second, "the member misses its leader", func() bool {
		st, err := r.Status(r.Ctx(), &pb.StatusRequest{})
		return err == nil && st.Leader == 0
	})
	g := r.List(&pb.RangeRequest{Key: []byte("k"), Serializable: true})
	if len(g.Kvs) != 1 || string(g.Kvs[0].Value) != "1" {
		t.Errorf("serializable read gives %v", g)
	}
	if err := r.ListErr(&pb.RangeRequest{Key: []byte("k")}); err == nil {
		t.Error("linearizable read succeeded without a majority")
	} else {
		target.WantErr(t, err, rpctypes.ErrGRPCTimeout)
	}
	if _, err := r.Put(target.Ctx(t, time.Second), &pb.PutRequest{Key: []byte("k"), Value: []byte("2")}); err == nil {
		t.Error("put succeeded without a majority")
	}
	if g := r.List(&pb.RangeRequest{Key: []byte("k"), Serializable: true}); string(g.Kvs[0].Value) != "1" {
		t.Errorf("a put without a majority shows in a serializable read: %v", g)
	}
}

// step is the model of a store: what each key held at each revision.
type step map[string]*mvccpb.KeyValue

// A long random history can be read back exactly at every revision not compacted, before and after
// a crash.
func TestHistoryAgainstModel(t *testing.T) {
	c := target.One(t)
	m := c.Members[0]
	r := m.Raw(t)
	rnd := rand.New(rand.NewSource(1))
	hist := []step{{}, {}} // index is the revision
	put := func(s step, k, v string, rev int64) {
		kv := &mvccpb.KeyValue{Key: []byte(k), Value: []byte(v), CreateRevision: rev, ModRevision: rev, Version: 1}
		if old := s[k]; old != nil {
			kv.CreateRevision, kv.Version = old.CreateRevision, old.Version+1
		}
		s[k] = kv
	}
	del := func(s step, from, to string) (n int64) {
		for k := range s {
			if k >= from && k < to {
				delete(s, k)
				n++
			}
		}
		return n
	}
	key := func() string { return string(rune('a' + rnd.Intn(8))) }
	compacted := int64(0)
	write := func(n int) {
		for range n {
			cur, next := hist[len(hist)-1], step{}
			for k, v := range cur {
				next[k] = v
			}
			rev, v := int64(len(hist)), fmt.Sprint(rnd.Intn(1000))
			switch x := rnd.Intn(10); {
			case x < 5:
				k := key()
				put(next, k, v, rev)
				if got := r.Set(k, v); got != rev {
					t.Fatalf("put at revision %d, want %d", got, rev)
				}
			case x < 8:
				from, to := key(), key()
				n := del(next, from, to)
				if got, _ := r.Del(from, to); got != n {
					t.Fatalf("deleted %d of [%s,%s) at %d, want %d", got, from, to, rev, n)
				}
				if n == 0 {
					continue
				}
			default:
				// One txn: delete the low half, put a key of the high half.
				k := string(rune('e' + rnd.Intn(4)))
				del(next, "a", "c")
				put(next, k, v, rev)
				r.Do(target.Then(target.OpPut(k, v), target.OpDel("a", "c")))
			}
			hist = append(hist, next)
		}
	}
	check := func() {
		t.Helper()
		for range 150 {
			rev := compacted + rnd.Int63n(int64(len(hist))-compacted)
			if rev == 0 {
				continue
			}
			from, to := key(), key()
			var want []string
			for k, kv := range hist[rev] {
				if k >= from && k < to {
					want = append(want, fmt.Sprint(k, "=", string(kv.Value), kv.CreateRevision, kv.ModRevision, kv.Version))
				}
			}
			sort.Strings(want)
			g := r.List(&pb.RangeRequest{Key: []byte(from), RangeEnd: []byte(to), Revision: rev})
			var got []string
			for _, kv := range g.Kvs {
				got = append(got, fmt.Sprint(string(kv.Key), "=", string(kv.Value), kv.CreateRevision, kv.ModRevision, kv.Version))
			}
			if fmt.Sprint(got) != fmt.Sprint(want) || g.Count != int64(len(want)) {
				t.Fatalf("[%s,%s) at revision %d: %v (count %d), want %v", from, to, rev, got, g.Count, want)
			}
		}
	}
	for round := range 3 {
		write(120)
		check()
		compacted += rnd.Int63n(int64(len(hist)) - compacted)
		r.CompactTo(compacted)
		check()
		if round == 1 {
			m.Reboot()
			r = m.Raw(t)
			check()
		}
		target.WantErr(t, r.ListErr(&pb.RangeRequest{Key: []byte("a"), Revision: compacted - 1}), rpctypes.ErrGRPCCompacted)
		target.WantErr(t, r.ListErr(&pb.RangeRequest{Key: []byte("a"), Revision: int64(len(hist))}), rpctypes.ErrGRPCFutureRev)
		target.WantErr(t, r.ListErr(&pb.RangeRequest{Key: []byte("a"), Revision: math.MaxInt64}), rpctypes.ErrGRPCFutureRev)
	}
}
