package kv

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/coordd/coordd/tests/conformance/target"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// chunks reads a streamed range to its end.
func chunks(r *target.Raw, req *pb.RangeRequest) ([]*pb.RangeResponse, error) {
	s, err := r.RangeStream(r.Ctx(), req)
	if err != nil {
		return nil, err
	}
	var all []*pb.RangeResponse
	for {
		m, err := s.Recv()
		if err == io.EOF {
			return all, nil
		}
		if err != nil {
			return all, err
		}
		all = append(all, m.RangeResponse)
	}
}

// A streamed range comes in several parts; only the last has header, count and more; merged they
// are the unary answer.
func TestRangeStreamEqualsRange(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	for i := range 4 {
		var ops []*pb.RequestOp
		for j := range 100 {
			ops = append(ops, target.OpPut(fmt.Sprintf("k%03d", 100*i+j), strings.Repeat("v", 100)))
		}
		r.Do(target.Then(ops...))
	}
	old := r.Rev()
	r.Del("k100", "k150")
	for _, x := range []struct {
		name string
		req  *pb.RangeRequest
		many bool
	}{
		{"all", &pb.RangeRequest{RangeEnd: []byte("l")}, true},
		{"from key", &pb.RangeRequest{RangeEnd: []byte("\x00")}, true},
		{"serializable", &pb.RangeRequest{RangeEnd: []byte("l"), Serializable: true}, true},
		{"keys only", &pb.RangeRequest{RangeEnd: []byte("l"), KeysOnly: true}, true},
		{"in the past", &pb.RangeRequest{RangeEnd: []byte("l"), Revision: old}, true},
		{"explicit ascending keys", &pb.RangeRequest{RangeEnd: []byte("l"), SortOrder: pb.RangeRequest_ASCEND}, true},
		{"limit inside", &pb.RangeRequest{RangeEnd: []byte("l"), Limit: 123}, true},
		{"limit equal to all", &pb.RangeRequest{RangeEnd: []byte("l"), Limit: 350}, true},
		{"limit over all", &pb.RangeRequest{RangeEnd: []byte("l"), Limit: 1000}, true},
		{"limit of one", &pb.RangeRequest{RangeEnd: []byte("l"), Limit: 1}, false},
		{"one key", &pb.RangeRequest{}, false},
		{"nothing", &pb.RangeRequest{RangeEnd: []byte("k")}, false},
		{"count only", &pb.RangeRequest{RangeEnd: []byte("l"), CountOnly: true}, false},
		{"count only with limit", &pb.RangeRequest{RangeEnd: []byte("l"), CountOnly: true, Limit: 3}, false},
	} {
		t.Run(x.name, func(t *testing.T) {
			r := r.In(t)
			x.req.Key = []byte("k000")
			want := r.List(x.req)
			parts, err := chunks(r, x.req)
			if err != nil {
				t.Fatal(err)
			}
			if x.many && len(parts) < 2 || !x.many && len(parts) != 1 {
				t.Errorf("%d parts", len(parts))
			}
			got := &pb.RangeResponse{}
			for i, p := range parts {
				if i < len(parts)-1 && (p.Header != nil || p.Count != 0 || p.More || len(p.Kvs) == 0) {
					t.Errorf("part %d of %d is not of pairs only: header %v, count %d, more %v, %d pairs", i, len(parts), p.Header, p.Count, p.More, len(p.Kvs))
				}
				proto.Merge(got, p)
			}
			if !proto.Equal(got, want) {
				t.Errorf("merged answer has header %v, %d pairs, count %d, more %v; unary one %v, %d, %d, %v",
					got.Header, len(got.Kvs), got.Count, got.More, want.Header, len(want.Kvs), want.Count, want.More)
			}
		})
	}
}

// Large values come in parts whose size stays near the request limit.
func TestRangeStreamLargeValues(t *testing.T) {
	r := target.Single(t).Raw(t)
	const n = 40
	for i := range n {
		r.Set(fmt.Sprintf("k%02d", i), strings.Repeat("v", 500_000))
	}
	parts, err := chunks(r, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
	if err != nil {
		t.Fatal(err)
	}
	got := 0
	for i, p := range parts {
		got += len(p.Kvs)
		if proto.Size(p) > 8<<20 {
			t.Errorf("part %d has %d bytes", i, proto.Size(p))
		}
	}
	if got != n || len(parts) < 4 {
		t.Errorf("%d pairs in %d parts, want %d in at least 4", got, len(parts), n)
	}
}

// All parts of a streamed range are of one revision, whatever is written meanwhile.
func TestRangeStreamPinsRevision(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	const n = 60
	value := func(v string) string { return v + strings.Repeat("x", 100_000) }
	for i := range n {
		r.Set(fmt.Sprintf("k%02d", i), value("old"))
	}
	rev := r.Rev()
	s, err := r.RangeStream(r.Ctx(), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
	if err != nil {
		t.Fatal(err)
	}
	got := &pb.RangeResponse{}
	m, err := s.Recv()
	if err != nil {
		t.Fatal(err)
	}
	proto.Merge(got, m.RangeResponse)
	// The server cannot have sent all of it: the window of the connection is too small.
	r.Del("k50", "k60")
	r.Set("k59", value("new"))
	r.Set("k495", value("new"))
	for {
		m, err := s.Recv()
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		proto.Merge(got, m.RangeResponse)
	}
	if len(got.Kvs) != n || got.Count != n || got.Header.Revision != rev {
		t.Errorf("%d pairs, count %d, revision %d; want %d, %d, %d", len(got.Kvs), got.Count, got.Header.Revision, n, n, rev)
	}
	for _, kv := range got.Kvs {
		if !strings.HasPrefix(string(kv.Value), "old") {
			t.Errorf("%s is of a later revision", kv.Key)
		}
	}
}

// A streamed range refuses what it does not support as unimplemented, and what a range refuses as a
// range does.
func TestRangeStreamErrors(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	for range 5 {
		r.Set("k", "")
	}
	last := r.Rev()
	r.CompactTo(4)
	sorts := status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	filters := status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	k := []byte("k")
	for _, x := range []struct {
		name string
		req  *pb.RangeRequest
		want error
	}{
		{"no key", &pb.RangeRequest{}, rpctypes.ErrGRPCEmptyKey},
		{"unknown sort", &pb.RangeRequest{Key: k, SortTarget: 100}, rpctypes.ErrGRPCInvalidSortOption},
		{"future", &pb.RangeRequest{Key: k, Revision: last + 1}, rpctypes.ErrGRPCFutureRev},
		{"compacted", &pb.RangeRequest{Key: k, Revision: 3}, rpctypes.ErrGRPCCompacted},
		{"descending", &pb.RangeRequest{Key: k, SortOrder: pb.RangeRequest_DESCEND}, sorts},
		{"by value", &pb.RangeRequest{Key: k, SortOrder: pb.RangeRequest_ASCEND, SortTarget: pb.RangeRequest_VALUE}, sorts},
		{"min mod", &pb.RangeRequest{Key: k, MinModRevision: 1}, filters},
		{"max mod", &pb.RangeRequest{Key: k, MaxModRevision: 1}, filters},
		{"min create", &pb.RangeRequest{Key: k, MinCreateRevision: 1}, filters},
		{"max create", &pb.RangeRequest{Key: k, MaxCreateRevision: 1}, filters},
	} {
		t.Run(x.name, func(t *testing.T) {
			parts, err := chunks(r.In(t), x.req)
			target.WantErr(t, err, x.want)
			if len(parts) != 0 {
				t.Errorf("%d parts before the error", len(parts))
			}
		})
	}
}

// A client that leaves a streamed range in the middle does not affect the server.
func TestRangeStreamCancel(t *testing.T) {
	c := target.One(t)
	r := c.Members[0].Raw(t)
	for i := range 20 {
		r.Set(fmt.Sprintf("k%02d", i), strings.Repeat("v", 200_000))
	}
	for range 20 {
		ctx := target.Ctx(t, 20_000_000)
		s, err := r.RangeStream(ctx, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
		if err == nil {
			s.Recv()
		}
	}
	r.Set("k", "alive")
	r.WantValue("k", "alive")
	if !c.Members[0].Alive() {
		t.Error("the server is gone")
	}
}
