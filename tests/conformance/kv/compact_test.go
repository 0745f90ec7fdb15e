package kv

import (
	"fmt"
	"math"
	"testing"

	"github.com/coordd/coordd/tests/conformance/target"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Compaction takes any revision above the last compacted one up to the current, and no other.
func TestCompactErrors(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	for range 5 {
		r.Set("k", "")
	}
	last := r.Rev()
	for _, physical := range []bool{false, true} {
		base := int64(2)
		if physical {
			base = 4
		}
		if err := r.CompactErr(base, physical); err != nil {
			t.Fatalf("compact %d: %v", base, err)
		}
		target.WantErr(t, r.CompactErr(base, physical), rpctypes.ErrGRPCCompacted)
		target.WantErr(t, r.CompactErr(base-1, physical), rpctypes.ErrGRPCCompacted)
		target.WantErr(t, r.CompactErr(0, physical), rpctypes.ErrGRPCCompacted)
		target.WantErr(t, r.CompactErr(-1, physical), rpctypes.ErrGRPCCompacted)
		target.WantErr(t, r.CompactErr(last+1, physical), rpctypes.ErrGRPCFutureRev)
		target.WantErr(t, r.CompactErr(math.MaxInt64, physical), rpctypes.ErrGRPCFutureRev)
	}
	c, err := r.Compact(r.Ctx(), &pb.CompactionRequest{Revision: last, Physical: true})
	if err != nil || c.Header.Revision != last {
		t.Errorf("compact at the current revision: %v, %v", c, err)
	}
	if now := r.Rev(); now != last {
		t.Errorf("compaction moved the revision from %d to %d", last, now)
	}
}

// After compaction the newest version of each key at that revision stays readable, older ones do
// not.
func TestCompactKeepsNewest(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	r.Set("a", "1") // 2
	r.Set("b", "1") // 3
	r.Set("a", "2") // 4
	r.Del("b", "")  // 5
	r.Set("c", "1") // 6, compacted here
	r.Set("a", "3") // 7
	r.Set("b", "2") // 8
	r.CompactTo(6)  //
	for rev, want := range map[int64]string{
		6: "a=2@2,4,2 c=1@6,6,1 ",
		7: "a=3@2,7,3 c=1@6,6,1 ",
		8: "a=3@2,7,3 b=2@8,8,1 c=1@6,6,1 ",
		0: "a=3@2,7,3 b=2@8,8,1 c=1@6,6,1 ",
	} {
		got := ""
		g := r.List(&pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("z"), Revision: rev})
		for _, kv := range g.Kvs {
			got += fmt.Sprintf("%s=%s@%d,%d,%d ", kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version)
		}
		if got != want || g.Count != int64(len(g.Kvs)) {
			t.Errorf("at %d: %s(count %d), want %s", rev, got, g.Count, want)
		}
	}
	for rev := int64(1); rev < 6; rev++ {
		target.WantErr(t, r.ListErr(&pb.RangeRequest{Key: []byte("a"), Revision: rev}), rpctypes.ErrGRPCCompacted)
	}
}

// Compaction exactly at a delete, just before and just after it leaves the key deleted and the rest
// intact.
func TestCompactAroundDelete(t *testing.T) {
	t.Parallel()
	for _, d := range []int64{-1, 0, 1} {
		t.Run(fmt.Sprintf("%+d", d), func(t *testing.T) {
			m := target.Single(t)
			r := m.Raw(t)
			r.Set("k", "1")
			r.Set("other", "1")
			r.Set("k", "2")
			_, at := r.Del("k", "")
			r.Set("more", "1")
			again := r.Set("k", "3")
			r.CompactTo(at + d)
			check := func() {
				t.Helper()
				if kv := r.Get("k"); kv == nil || kv.CreateRevision != again || kv.Version != 1 {
					t.Errorf("k is %v", kv)
				}
				r.WantValue("other", "1")
				r.WantValue("more", "1")
				for rev := at + d; rev < again; rev++ {
					g := r.List(&pb.RangeRequest{Key: []byte("k"), Revision: rev})
					if want := rev < at; (g.Count == 1) != want || len(g.Kvs) != int(g.Count) {
						t.Errorf("at revision %d: %v, want it there: %v", rev, g, want)
					}
				}
			}
			check()
			m.Reboot()
			r = m.Raw(t)
			check()
		})
	}
}

// After a restart compacted revisions stay unreadable, kept ones readable, and writes go on from
// the last revision.
func TestCompactThenRestart(t *testing.T) {
	t.Parallel()
	m := target.Single(t)
	r := m.Raw(t)
	for i := range 20 {
		r.Set(fmt.Sprint("k", i%3), fmt.Sprint(i))
	}
	last := r.Rev()
	for i, at := range []int64{5, 10, last} {
		if err := r.CompactErr(at, i == 1); err != nil {
			t.Fatal(err)
		}
		m.Reboot()
		r = m.Raw(t)
		if now := r.Rev(); now != last {
			t.Fatalf("revision %d after the restart, want %d", now, last)
		}
		target.WantErr(t, r.ListErr(&pb.RangeRequest{Key: []byte("k0"), Revision: at - 1}), rpctypes.ErrGRPCCompacted)
		target.WantErr(t, r.CompactErr(at, false), rpctypes.ErrGRPCCompacted)
		if g := r.List(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: at}); g.Count != 3 {
			t.Errorf("at the compacted revision %d: %v", at, g)
		}
	}
	if rev := r.Set("k0", "new"); rev != last+1 {
		t.Errorf("next revision %d, want %d", rev, last+1)
	}
}

// Counts at the kept revisions are right after compaction, with deleted and recreated keys.
func TestCountAfterCompaction(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	counts := map[int64]int64{}
	note := func() {
		g := r.List(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true})
		counts[g.Header.Revision] = g.Count
	}
	for i := range 10 {
		r.Set(fmt.Sprint("k", i), "")
		note()
	}
	for i := range 5 {
		r.Del(fmt.Sprint("k", i*2), "")
		note()
	}
	for i := range 3 {
		r.Set(fmt.Sprint("k", i*2), "")
		note()
	}
	last := r.Rev()
	for at := int64(3); at <= last; at += 3 {
		r.CompactTo(at)
		for rev := at; rev <= last; rev++ {
			for _, limit := range []int64{0, 2} {
				g := r.List(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: rev, Limit: limit})
				if g.Count != counts[rev] {
					t.Errorf("compacted at %d: count at %d is %d, want %d", at, rev, g.Count, counts[rev])
				}
				if limit == 0 && int64(len(g.Kvs)) != g.Count {
					t.Errorf("compacted at %d: %d pairs at %d, count %d", at, len(g.Kvs), rev, g.Count)
				}
			}
		}
	}
}

// Compaction at one member holds at all members, and their content stays the same.
func TestCompactOnAllMembers(t *testing.T) {
	t.Parallel()
	c := target.Three(t)
	r := c.Members[0].Raw(t)
	for i := range 30 {
		r.Set(fmt.Sprint("k", i%4), fmt.Sprint(i))
	}
	r.Del("k0", "")
	at := r.Rev() - 3
	c.Members[1].Raw(t).CompactTo(at)
	for _, m := range c.Members {
		r := m.Raw(t)
		target.WantErr(t, r.ListErr(&pb.RangeRequest{Key: []byte("k"), Revision: at - 1}), rpctypes.ErrGRPCCompacted)
		target.WantErr(t, r.CompactErr(at, false), rpctypes.ErrGRPCCompacted)
		if g := r.List(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: at}); g.Count != 4 {
			t.Errorf("%s: %v at the compacted revision", m.Name, g)
		}
	}
	c.WantSameData(t)
}
