package txn

import (
	"fmt"
	"testing"

	"github.com/coordd/coordd/tests/conformance/target"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// onlyRevision reports whether an inner header carries a revision and nothing else.
func onlyRevision(h *pb.ResponseHeader, rev int64) bool {
	return h != nil && h.Revision == rev && h.ClusterId == 0 && h.MemberId == 0 && h.RaftTerm == 0
}

// Operations run in order, each seeing the earlier ones; answers stand in the same order with
// revisions of their own.
func TestOperationsInOrder(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	r.Set("a", "0")
	rev := r.Set("b", "0")
	x := r.Do(target.Then(
		target.OpGet("a", "z"),
		target.OpDel("none", ""),
		target.OpOf(&pb.PutRequest{Key: []byte("a"), Value: []byte("1"), PrevKv: true}),
		target.OpGet("a", "z"),
		target.OpOf(&pb.DeleteRangeRequest{Key: []byte("b"), RangeEnd: []byte("c"), PrevKv: true}),
		target.OpPut("d", "1"),
		target.OpGet("a", "z"),
		target.OpDel("none", ""),
	))
	if !x.Succeeded || len(x.Responses) != 8 || x.Header.Revision != rev+1 || x.Header.MemberId == 0 {
		t.Fatalf("%v", x)
	}
	get := func(i int, want string, hdr int64) {
		t.Helper()
		g, s := x.Responses[i].GetResponseRange(), ""
		for _, kv := range g.Kvs {
			s += fmt.Sprintf("%s=%s@%d ", kv.Key, kv.Value, kv.ModRevision)
		}
		if s != want || g.Count != int64(len(g.Kvs)) || !onlyRevision(g.Header, hdr) {
			t.Errorf("operation %d: %s, count %d, header %v; want %s, header revision %d", i, s, g.Count, g.Header, want, hdr)
		}
	}
	get(0, fmt.Sprintf("a=0@%d b=0@%d ", rev-1, rev), rev)
	if d := x.Responses[1].GetResponseDeleteRange(); d.Deleted != 0 || !onlyRevision(d.Header, rev) {
		t.Errorf("delete of nothing before any change: %v", d)
	}
	if p := x.Responses[2].GetResponsePut(); string(p.GetPrevKv().GetValue()) != "0" || !onlyRevision(p.Header, rev+1) {
		t.Errorf("put: %v", p)
	}
	get(3, fmt.Sprintf("a=1@%d b=0@%d ", rev+1, rev), rev+1)
	if d := x.Responses[4].GetResponseDeleteRange(); d.Deleted != 1 || target.Keys(d.PrevKvs) != "b" || !onlyRevision(d.Header, rev+1) {
		t.Errorf("delete: %v", d)
	}
	if p := x.Responses[5].GetResponsePut(); p.PrevKv != nil || !onlyRevision(p.Header, rev+1) {
		t.Errorf("put: %v", p)
	}
	get(6, fmt.Sprintf("a=1@%d d=1@%d ", rev+1, rev+1), rev+1)
	if d := x.Responses[7].GetResponseDeleteRange(); d.Deleted != 0 || !onlyRevision(d.Header, rev+1) {
		t.Errorf("delete of nothing after a change: %v", d)
	}
}

// Reads in a transaction take every option that a read of its own takes.
func TestReadOptionsInTxn(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	for i := range 5 {
		r.Set(fmt.Sprint("k", i), fmt.Sprint(9-i))
	}
	k, end := []byte("k"), []byte("l")
	reqs := []*pb.RangeRequest{
		{Key: k, RangeEnd: end, Limit: 2},
		{Key: k, RangeEnd: end, CountOnly: true},
		{Key: k, RangeEnd: end, KeysOnly: true},
		{Key: k, RangeEnd: end, SortOrder: pb.RangeRequest_DESCEND, SortTarget: pb.RangeRequest_MOD},
		{Key: k, RangeEnd: end, SortOrder: pb.RangeRequest_ASCEND, SortTarget: pb.RangeRequest_VALUE, Limit: 3},
		{Key: k, RangeEnd: end, MinModRevision: 4, MaxCreateRevision: 5},
		{Key: k, RangeEnd: end, Revision: 3},
		{Key: k, RangeEnd: []byte("\x00"), Serializable: true},
	}
	for _, write := range []bool{false, true} {
		var ops []*pb.RequestOp
		for _, q := range reqs {
			ops = append(ops, target.OpOf(q))
		}
		if write {
			ops = append(ops, target.OpPut("z", ""))
		}
		var want []*pb.RangeResponse
		for _, q := range reqs {
			want = append(want, r.List(q))
		}
		x := r.Do(target.Then(ops...))
		for i := range reqs {
			got := x.Responses[i].GetResponseRange()
			if fmt.Sprint(got.Kvs) != fmt.Sprint(want[i].Kvs) || got.Count != want[i].Count || got.More != want[i].More {
				t.Errorf("with a put %v, read %d: %v, want %v", write, i, got, want[i])
			}
		}
	}
}

// Nested transactions choose their branches before anything runs, and their answers nest with empty
// headers.
func TestNested(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	r.Set("a", "old")
	rev := r.Rev()
	x := r.Do(&pb.TxnRequest{
		Compare: []*pb.Compare{target.CmpValue("a", eq, "old")},
		Success: []*pb.RequestOp{
			target.OpPut("a", "new"),
			target.OpOf(&pb.TxnRequest{
				// Evaluated against the state before the put above.
				Compare: []*pb.Compare{target.CmpValue("a", eq, "new")},
				Success: []*pb.RequestOp{target.OpPut("b", "wrong")},
				Failure: []*pb.RequestOp{
					target.OpGet("a", ""),
					target.OpOf(&pb.TxnRequest{
						Compare: []*pb.Compare{target.CmpCreate("b", eq, 0)},
						Success: []*pb.RequestOp{target.OpPut("b", "deep")},
						Failure: []*pb.RequestOp{target.OpPut("b", "wrong"), target.OpPut("c", "wrong")},
					}),
				},
			}),
			target.OpGet("b", ""),
		},
	})
	if !x.Succeeded || len(x.Responses) != 3 || x.Header.Revision != rev+1 {
		t.Fatalf("%v", x)
	}
	n := x.Responses[1].GetResponseTxn()
	if n.Succeeded || len(n.Responses) != 2 || !onlyRevision(n.Header, 0) {
		t.Fatalf("nested answer %v", n)
	}
	if g := n.Responses[0].GetResponseRange(); len(g.Kvs) != 1 || string(g.Kvs[0].Value) != "new" {
		t.Errorf("nested read does not see the earlier put: %v", g)
	}
	d := n.Responses[1].GetResponseTxn()
	if !d.Succeeded || len(d.Responses) != 1 || d.Responses[0].GetResponsePut() == nil || !onlyRevision(d.Header, 0) {
		t.Errorf("inner answer %v", d)
	}
	if g := x.Responses[2].GetResponseRange(); len(g.Kvs) != 1 || string(g.Kvs[0].Value) != "deep" || g.Kvs[0].ModRevision != rev+1 {
		t.Errorf("read after the nested put: %v", g)
	}
	r.WantValue("a", "new")
	r.WantValue("b", "deep")
	r.WantMissing("c")
}

// All changes of a transaction carry one revision, and a delete of several keys in it too.
func TestOneRevision(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	r.Set("x1", "")
	r.Set("x2", "")
	rev := r.Do(target.Then(
		target.OpPut("a", ""), target.OpDel("x", "y"), target.OpPut("b", ""),
		target.OpOf(target.Then(target.OpPut("c", ""))),
	)).Header.Revision
	g := r.List(&pb.RangeRequest{Key: []byte("\x00"), RangeEnd: []byte("\x00")})
	if target.Keys(g.Kvs) != "a b c" || g.Header.Revision != rev {
		t.Errorf("%v", g)
	}
	for _, kv := range g.Kvs {
		if kv.ModRevision != rev || kv.CreateRevision != rev || kv.Version != 1 {
			t.Errorf("%v, want revision %d", kv, rev)
		}
	}
	g = r.List(&pb.RangeRequest{Key: []byte("\x00"), RangeEnd: []byte("\x00"), Revision: rev - 1})
	if target.Keys(g.Kvs) != "x1 x2" {
		t.Errorf("before the transaction: %v", g.Kvs)
	}
}

// nest puts operations one transaction deeper.
func nest(ops ...*pb.RequestOp) *pb.RequestOp { return target.OpOf(target.Then(ops...)) }

// either is a nested transaction with both branches.
func either(then, els []*pb.RequestOp) *pb.RequestOp {
	return target.OpOf(&pb.TxnRequest{Success: then, Failure: els})
}

// A key may be changed once on each path through a transaction; overlaps are refused in both
// branches, others allowed.
func TestOverlap(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	put, del, get := target.OpPut, target.OpDel, target.OpGet
	type ops = []*pb.RequestOp
	for _, x := range []struct {
		name string
		ops  ops
		ok   bool
	}{
		{"two puts of two keys", ops{put("a", ""), put("b", "")}, true},
		{"two deletes of one key", ops{del("a", ""), del("a", "")}, true},
		{"overlapping deletes", ops{del("a", "c"), del("b", "d")}, true},
		{"reads of what is written", ops{get("a", "z"), put("a", ""), get("a", "")}, true},
		{"put at the end of a delete", ops{del("a", "c"), put("c", "")}, true},
		{"put before the start of a delete", ops{del("b", "c"), put("a", "")}, true},
		{"put in an inverted delete", ops{del("c", "a"), put("b", "")}, true},
		{"one key in both branches below", ops{either(ops{put("a", "")}, ops{put("a", "")})}, true},
		{"delete and put in two branches below", ops{either(ops{put("a", "")}, ops{del("a", "c")})}, true},
		{"deletes at two levels", ops{del("a", "c"), nest(del("b", ""))}, true},
		{"siblings with two keys", ops{nest(put("a", "")), nest(put("b", ""))}, true},

		{"two puts", ops{put("a", "1"), put("a", "2")}, false},
		{"two equal puts apart", ops{put("a", ""), put("b", ""), put("a", "")}, false},
		{"put then delete", ops{put("a", ""), del("a", "")}, false},
		{"delete then put", ops{del("a", ""), put("a", "")}, false},
		{"put inside a delete", ops{del("a", "c"), put("b", "")}, false},
		{"put at the start of a delete", ops{del("a", "c"), put("a", "")}, false},
		{"put before a delete around it", ops{put("b", ""), del("a", "c")}, false},
		{"put inside a prefix delete", ops{del("p/", "p0"), put("p/x", "")}, false},
		{"put here and below", ops{put("a", ""), nest(put("a", ""))}, false},
		{"put below and here", ops{nest(put("a", "")), put("a", "")}, false},
		{"put in two siblings", ops{nest(put("a", "")), nest(put("a", ""))}, false},
		{"delete here, put below", ops{del("a", "c"), nest(put("b", ""))}, false},
		{"put below, delete here", ops{nest(put("b", "")), del("a", "c")}, false},
		{"put here, delete below", ops{put("b", ""), nest(del("a", "c"))}, false},
		{"delete below, put here", ops{nest(del("a", "c")), put("b", "")}, false},
		{"delete in one sibling, put in a later one", ops{nest(del("a", "c")), nest(put("b", ""))}, false},
		{"two levels down", ops{put("a", ""), nest(get("x", ""), nest(put("a", "")))}, false},
		{"only one branch below overlaps", ops{put("a", ""), either(ops{put("b", "")}, ops{put("a", "")})}, false},
		{"inside a nested one", ops{nest(put("a", ""), put("a", ""))}, false},
	} {
		t.Run(x.name, func(t *testing.T) {
			r := r.In(t)
			rev := r.Rev()
			for _, txn := range []*pb.TxnRequest{{Success: x.ops}, {Failure: x.ops}} {
				err := r.DoErr(txn)
				if x.ok && err != nil {
					t.Errorf("refused: %v", err)
				}
				if !x.ok {
					target.WantErr(t, err, rpctypes.ErrGRPCDuplicateKey)
				}
			}
			if now := r.Rev(); !x.ok && now != rev {
				t.Errorf("a refused transaction moved the revision")
			}
		})
	}
}

// A put in a from-key delete, and one before a sibling's delete, is refused like every other
// overlap.
func TestOverlapHoles(t *testing.T) {
	target.SkipEtcd(t, "it misses these overlaps")
	r := target.Single(t).Raw(t)
	put, del := target.OpPut, target.OpDel
	for i, ops := range [][]*pb.RequestOp{
		{del("a", "\x00"), put("b", "")},
		{put("b", ""), del("a", "\x00")},
		{del("a", "\x00"), put("a", "")},
		{del("\x00", "\x00"), put("b", "")},
		{del("a", "\x00"), nest(put("b", ""))},
		{nest(del("a", "\x00")), put("b", "")},
		{nest(del("a", "\x00")), nest(put("b", ""))},
		{nest(put("b", "")), nest(del("a", "c"))},
		{nest(nest(put("b", ""))), nest(nest(del("b", "")))},
	} {
		if err := r.DoErr(target.Then(ops...)); err == nil {
			t.Errorf("case %d accepted", i)
		} else {
			target.WantErr(t, err, rpctypes.ErrGRPCDuplicateKey)
		}
	}
	if rev := r.Rev(); rev != 1 {
		t.Errorf("revision %d, want 1", rev)
	}
}

// Deleting one key twice in a transaction deletes it once: one event, counted once.
func TestDoubleDelete(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	r.Set("a", "")
	r.Set("b", "")
	s := r.Stream()
	s.Create(&pb.WatchCreateRequest{Key: []byte("a"), RangeEnd: []byte("z"), PrevKv: true})
	x := r.Do(target.Then(target.OpDel("a", ""), target.OpDel("a", "c"), target.OpDel("a", "\x00"), nest(target.OpDel("b", ""))))
	for i, want := range []int64{1, 1, 0} {
		if n := x.Responses[i].GetResponseDeleteRange().Deleted; n != want {
			t.Errorf("delete %d removed %d, want %d", i, n, want)
		}
	}
	rev := x.Header.Revision
	m := s.Next()
	if len(m.Events) != 2 || target.EventText(m.Events[0]) != fmt.Sprintf("DELETE a@%d", rev) ||
		target.EventText(m.Events[1]) != fmt.Sprintf("DELETE b@%d", rev) {
		t.Errorf("events %v", m.Events)
	}
	if now := r.Rev(); now != rev {
		t.Errorf("revision %d, want %d", now, rev)
	}
}

// Bad transactions are refused with their own error, in the order of the checks, and change
// nothing.
func TestErrors(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	r.Set("k", "v")
	rev := r.Rev()
	put := target.OpPut("new", "x")
	gets := func(n int) (ops []*pb.RequestOp) {
		for range n {
			ops = append(ops, target.OpGet("k", ""))
		}
		return ops
	}
	cmps := func(n int) (c []*pb.Compare) {
		for range n {
			c = append(c, target.CmpVersion("k", gt, 0))
		}
		return c
	}
	for _, x := range []struct {
		name string
		txn  *pb.TxnRequest
		want error
	}{
		{"compare without key", &pb.TxnRequest{Compare: []*pb.Compare{{}}, Success: []*pb.RequestOp{put}}, rpctypes.ErrGRPCEmptyKey},
		{"put without key", target.Then(put, target.OpPut("", "")), rpctypes.ErrGRPCEmptyKey},
		{"read without key", target.Then(put, target.OpGet("", "")), rpctypes.ErrGRPCEmptyKey},
		{"delete without key", target.Then(put, target.OpDel("", "z")), rpctypes.ErrGRPCEmptyKey},
		{"put without key in the other branch", &pb.TxnRequest{Success: []*pb.RequestOp{put}, Failure: []*pb.RequestOp{target.OpPut("", "")}}, rpctypes.ErrGRPCEmptyKey},
		{"put without key below", target.Then(put, nest(target.OpPut("", ""))), rpctypes.ErrGRPCEmptyKey},
		{"compare without key below", target.Then(put, target.OpOf(&pb.TxnRequest{Compare: []*pb.Compare{{}}})), rpctypes.ErrGRPCEmptyKey},
		{"empty operation", target.Then(put, &pb.RequestOp{}), rpctypes.ErrGRPCKeyNotFound},
		{"unknown sort", target.Then(put, target.OpOf(&pb.RangeRequest{Key: []byte("k"), SortTarget: 9})), rpctypes.ErrGRPCInvalidSortOption},
		{"value provided", target.Then(put, target.OpOf(&pb.PutRequest{Key: []byte("k"), Value: []byte("v"), IgnoreValue: true})), rpctypes.ErrGRPCValueProvided},
		{"lease provided", target.Then(put, target.OpOf(&pb.PutRequest{Key: []byte("k"), Lease: 1, IgnoreLease: true})), rpctypes.ErrGRPCLeaseProvided},
		{"129 operations", target.Then(gets(129)...), rpctypes.ErrGRPCTooManyOps},
		{"129 in the other branch", &pb.TxnRequest{Success: []*pb.RequestOp{put}, Failure: gets(129)}, rpctypes.ErrGRPCTooManyOps},
		{"129 compares", &pb.TxnRequest{Compare: cmps(129), Success: []*pb.RequestOp{put}}, rpctypes.ErrGRPCTooManyOps},
		{"129 below", target.Then(nest(gets(129)...)), rpctypes.ErrGRPCTooManyOps},
		{"too many before empty key", &pb.TxnRequest{Compare: []*pb.Compare{{}}, Success: gets(129)}, rpctypes.ErrGRPCTooManyOps},
		{"empty key before duplicate key", target.Then(put, put, target.OpGet("", "")), rpctypes.ErrGRPCEmptyKey},
		{"unknown lease", target.Then(put, target.OpOf(&pb.PutRequest{Key: []byte("k"), Lease: 99})), rpctypes.ErrGRPCLeaseNotFound},
		{"unknown lease below", target.Then(put, nest(target.OpOf(&pb.PutRequest{Key: []byte("k"), Lease: 99}))), rpctypes.ErrGRPCLeaseNotFound},
		{"value kept of a missing key", target.Then(put, target.OpOf(&pb.PutRequest{Key: []byte("none"), IgnoreValue: true})), rpctypes.ErrGRPCKeyNotFound},
		{"lease kept of a missing key", target.Then(put, target.OpOf(&pb.PutRequest{Key: []byte("none"), IgnoreLease: true})), rpctypes.ErrGRPCKeyNotFound},
		{"read only, future", target.Then(target.OpOf(&pb.RangeRequest{Key: []byte("k"), Revision: rev + 1})), rpctypes.ErrGRPCFutureRev},
	} {
		t.Run(x.name, func(t *testing.T) { target.WantErr(t, r.In(t).DoErr(x.txn), x.want) })
	}
	if now := r.Rev(); now != rev {
		t.Errorf("refused transactions moved the revision from %d to %d", rev, now)
	}
	r.WantMissing("new")
	// An error in the branch that does not run is none, unless it is one of form.
	x := r.Do(&pb.TxnRequest{Success: []*pb.RequestOp{put}, Failure: []*pb.RequestOp{
		target.OpOf(&pb.PutRequest{Key: []byte("k"), Lease: 99}), target.OpOf(&pb.PutRequest{Key: []byte("none"), IgnoreValue: true}),
	}})
	if !x.Succeeded {
		t.Error("the other branch ran")
	}
}

// A transaction takes 128 compares and operations in each branch, or as many as --max-txn-ops says.
func TestOperationLimit(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name  string
		flags []string
		max   int
	}{{"default", nil, 128}, {"flag", []string{"--max-txn-ops", "10"}, 10}} {
		t.Run(x.name, func(t *testing.T) {
			r := target.Single(t, x.flags...).Raw(t)
			var puts, gets []*pb.RequestOp
			var cmps []*pb.Compare
			for i := range x.max {
				puts = append(puts, target.OpPut(fmt.Sprint("k", i), ""))
				gets = append(gets, target.OpGet("k", ""))
				cmps = append(cmps, target.CmpVersion(fmt.Sprint("k", i), eq, 0))
			}
			a := r.Do(&pb.TxnRequest{Compare: cmps, Success: puts, Failure: gets})
			if !a.Succeeded || len(a.Responses) != x.max {
				t.Errorf("succeeded %v with %d answers", a.Succeeded, len(a.Responses))
			}
			if g := r.List(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}); g.Count != int64(x.max) {
				t.Errorf("%d keys, want %d", g.Count, x.max)
			}
			target.WantErr(t, r.DoErr(target.Then(append(puts, target.OpPut("z", ""))...)), rpctypes.ErrGRPCTooManyOps)
		})
	}
}

// ignore_value, ignore_lease and leases work in transactions, and a lease can be compared and
// changed in one.
func TestLeaseInTxn(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	a, b := r.Grant(0, 60), r.Grant(0, 60)
	r.SetLease("k", "1", a)
	x := r.Do(&pb.TxnRequest{
		Compare: []*pb.Compare{target.CmpLease("k", eq, a)},
		Success: []*pb.RequestOp{
			target.OpOf(&pb.PutRequest{Key: []byte("k"), IgnoreValue: true, Lease: b}),
			target.OpOf(&pb.PutRequest{Key: []byte("n"), Value: []byte("2"), Lease: a}),
		},
	})
	if !x.Succeeded {
		t.Fatal("the key is not on the first lease")
	}
	if kv := r.Get("k"); string(kv.Value) != "1" || kv.Lease != b {
		t.Errorf("%v, want value 1 and lease %d", kv, b)
	}
	r.Do(target.Then(target.OpOf(&pb.PutRequest{Key: []byte("k"), Value: []byte("3"), IgnoreLease: true})))
	if kv := r.Get("k"); string(kv.Value) != "3" || kv.Lease != b {
		t.Errorf("%v, want value 3 and lease %d", kv, b)
	}
	r.Revoke(a)
	r.WantValue("k", "3")
	r.WantMissing("n")
	r.Revoke(b)
	r.WantMissing("k")
}
