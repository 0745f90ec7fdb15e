package kv

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/tests/conformance/target"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// prev_kv of a put is the whole pair before it, and is absent for a new key or when not asked for.
func TestPutPrevKV(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	put := func(v string, prev bool) *pb.PutResponse {
		p, err := r.Put(r.Ctx(), &pb.PutRequest{Key: []byte("k"), Value: []byte(v), PrevKv: prev})
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	if p := put("1", true); p.PrevKv != nil {
		t.Errorf("new key has a previous pair: %v", p.PrevKv)
	}
	if p := put("2", false); p.PrevKv != nil {
		t.Errorf("previous pair though not asked for: %v", p.PrevKv)
	}
	id := r.Grant(0, 60)
	rev := r.SetLease("k", "3", id)
	p := put("4", true).PrevKv
	if p == nil || string(p.Key) != "k" || string(p.Value) != "3" || p.ModRevision != rev || p.CreateRevision != 2 || p.Version != 3 || p.Lease != id {
		t.Errorf("previous pair %v", p)
	}
	r.Del("k", "")
	if p := put("5", true); p.PrevKv != nil {
		t.Errorf("previous pair after a delete: %v", p.PrevKv)
	}
}

// ignore_value keeps the value and ignore_lease keeps the lease; both need an existing key and no
// value or lease given.
func TestPutIgnore(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	a, b := r.Grant(0, 60), r.Grant(0, 60)
	r.SetLease("k", "1", a)
	put := func(req *pb.PutRequest) {
		t.Helper()
		req.Key = []byte("k")
		if _, err := r.Put(r.Ctx(), req); err != nil {
			t.Fatal(err)
		}
	}
	want := func(value string, lease, version int64) {
		t.Helper()
		if kv := r.Get("k"); string(kv.Value) != value || kv.Lease != lease || kv.Version != version {
			t.Errorf("%v, want value %s, lease %d, version %d", kv, value, lease, version)
		}
	}
	put(&pb.PutRequest{IgnoreLease: true, Value: []byte("2")})
	want("2", a, 2)
	put(&pb.PutRequest{IgnoreValue: true, Lease: b})
	want("2", b, 3)
	put(&pb.PutRequest{IgnoreValue: true, IgnoreLease: true})
	want("2", b, 4)
	put(&pb.PutRequest{IgnoreValue: true})
	want("2", 0, 5)
	rev := r.Rev()
	for _, x := range []struct {
		name string
		req  *pb.PutRequest
		want error
	}{
		{"value given", &pb.PutRequest{Key: []byte("k"), Value: []byte("v"), IgnoreValue: true}, rpctypes.ErrGRPCValueProvided},
		{"lease given", &pb.PutRequest{Key: []byte("k"), Lease: a, IgnoreLease: true}, rpctypes.ErrGRPCLeaseProvided},
		{"missing key, value", &pb.PutRequest{Key: []byte("none"), IgnoreValue: true}, rpctypes.ErrGRPCKeyNotFound},
		{"missing key, lease", &pb.PutRequest{Key: []byte("none"), IgnoreLease: true}, rpctypes.ErrGRPCKeyNotFound},
		{"unknown lease", &pb.PutRequest{Key: []byte("k"), Lease: 4711}, rpctypes.ErrGRPCLeaseNotFound},
		{"no key before value given", &pb.PutRequest{Value: []byte("v"), IgnoreValue: true}, rpctypes.ErrGRPCEmptyKey},
	} {
		t.Run(x.name, func(t *testing.T) { target.WantErr(t, putErr(r.In(t), x.req), x.want) })
	}
	if now := r.Rev(); now != rev {
		t.Errorf("refused puts moved the revision from %d to %d", rev, now)
	}
	want("2", 0, 5)
}

// A delete answers how many keys it removed and, when asked, their pairs in key order.
func TestDeleteRange(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	for _, k := range []string{"c", "a", "b", "d"} {
		r.Set(k, "value of "+k)
	}
	del := func(key, end string, prev bool) *pb.DeleteRangeResponse {
		d, err := r.DeleteRange(r.Ctx(), &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end), PrevKv: prev})
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	if d := del("b", "a", true); d.Deleted != 0 || len(d.PrevKvs) != 0 {
		t.Errorf("inverted interval: %v", d)
	}
	if d := del("x", "", true); d.Deleted != 0 || len(d.PrevKvs) != 0 {
		t.Errorf("missing key: %v", d)
	}
	if d := del("d", "", false); d.Deleted != 1 || len(d.PrevKvs) != 0 {
		t.Errorf("one key, pairs not asked for: %v", d)
	}
	d := del("a", "\x00", true)
	if d.Deleted != 3 || target.Keys(d.PrevKvs) != "a b c" {
		t.Errorf("from key: %v", d)
	}
	for _, kv := range d.PrevKvs {
		if string(kv.Value) != "value of "+string(kv.Key) || kv.Version != 1 || kv.ModRevision == 0 {
			t.Errorf("removed pair %v", kv)
		}
	}
	if g := r.List(&pb.RangeRequest{Key: []byte("\x00"), RangeEnd: []byte("\x00")}); g.Count != 0 {
		t.Errorf("%d keys left", g.Count)
	}
	if d := del("a", "\x00", true); d.Deleted != 0 || d.Header.Revision != r.Rev() {
		t.Errorf("nothing left to delete: %v", d)
	}
	g := r.List(&pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("z"), Revision: d.Header.Revision - 1})
	if target.Keys(g.Kvs) != "a b c" {
		t.Errorf("before the delete: %v", g.Kvs)
	}
}

// A request over --max-request-bytes is refused by the server, one far over it by gRPC; one below
// it is taken.
func TestRequestSize(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name  string
		flags []string
		max   int
	}{
		{"default", nil, 1572864},
		{"flag", []string{"--max-request-bytes", "100000"}, 100000},
	} {
		t.Run(x.name, func(t *testing.T) {
			r := target.Single(t, x.flags...).Raw(t)
			r.Set("k", strings.Repeat("x", x.max-1000))
			rev := r.Rev()
			target.WantErr(t, putErr(r, &pb.PutRequest{Key: []byte("k"), Value: make([]byte, x.max+1)}), rpctypes.ErrGRPCRequestTooLarge)
			target.WantErr(t, r.DoErr(target.Then(
				target.OpPut("a", strings.Repeat("x", x.max/2)), target.OpPut("b", strings.Repeat("x", x.max/2+1)),
			)), rpctypes.ErrGRPCRequestTooLarge)
			err := putErr(r, &pb.PutRequest{Key: []byte("k"), Value: make([]byte, x.max+600*1024)})
			if status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "received message larger than max") {
				t.Errorf("far over the limit: %v", err)
			}
			if now := r.Rev(); now != rev {
				t.Errorf("refused requests moved the revision from %d to %d", rev, now)
			}
		})
	}
}
