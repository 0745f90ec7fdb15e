package kv

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Each form of key and range_end selects the keys it should, in byte order, with count.
func TestRangeEnd(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	for _, k := range []string{"a", "a\x00", "ab", "b", "b\xff", "c", "\xff", "\xff\xff", "\x00", "\x00\x01"} {
		r.Set(k, "v")
	}
	for _, x := range []struct{ name, key, end, want string }{
		{"one key", "b", "", "b"},
		{"one missing key", "bb", "", ""},
		{"a key is no prefix", "\xff", "", "\xff"},
		{"half open", "a", "b", "a|a\x00|ab"},
		{"end just after the key", "a", "a\x00", "a"},
		{"starting at a missing key", "aa", "c", "ab|b|b\xff"},
		{"prefix", "b", "c", "b|b\xff"},
		{"prefix of 0xff bytes", "\xff", "\x00", "\xff|\xff\xff"},
		{"from key", "b\xff", "\x00", "b\xff|c|\xff|\xff\xff"},
		{"from a missing key", "bz", "\x00", "b\xff|c|\xff|\xff\xff"},
		{"all", "\x00", "\x00", "\x00|\x00\x01|a|a\x00|ab|b|b\xff|c|\xff|\xff\xff"},
		{"end equal to the key", "b", "b", ""},
		{"end before the key", "c", "a", ""},
		{"zero byte key alone", "\x00", "", "\x00"},
		{"end with a zero byte and more", "\x00", "\x00\x01", "\x00"},
	} {
		t.Run(x.name, func(t *testing.T) {
			r := r.In(t)
			g := r.List(&pb.RangeRequest{Key: []byte(x.key), RangeEnd: []byte(x.end)})
			var keys []string
			for _, kv := range g.Kvs {
				keys = append(keys, string(kv.Key))
			}
			if got := strings.Join(keys, "|"); got != x.want || g.Count != int64(len(keys)) || g.More {
				t.Errorf("keys %q, count %d, more %v, want %q", got, g.Count, g.More, x.want)
			}
			c := r.List(&pb.RangeRequest{Key: []byte(x.key), RangeEnd: []byte(x.end), CountOnly: true})
			if c.Count != g.Count || len(c.Kvs) != 0 {
				t.Errorf("count only: count %d with %d pairs, want %d and none", c.Count, len(c.Kvs), g.Count)
			}
		})
	}
}

// Keys and values are bytes: any content comes back unchanged.
func TestBinaryContent(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	all := make([]byte, 256)
	for i := range all {
		all[i] = byte(i)
	}
	for _, k := range [][]byte{all, {0xff}, {0xc3, 0x28}, {0, 0, 0}, bytes.Repeat([]byte("k"), 5000)} {
		r.Set(string(k), string(all))
		kv := r.Get(string(k))
		if kv == nil || !bytes.Equal(kv.Key, k) || !bytes.Equal(kv.Value, all) {
			t.Errorf("key %q came back as %v", k, kv)
		}
	}
	r.Set("empty", "")
	if kv := r.Get("empty"); kv == nil || len(kv.Value) != 0 || kv.Version != 1 {
		t.Errorf("empty value came back as %v", kv)
	}
}

// limit cuts the answer and sets more, and count ignores it.
func TestLimitMoreCount(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	for i := range 5 {
		r.Set(fmt.Sprintf("k%d", i), "")
	}
	for _, x := range []struct {
		limit int64
		n     int
		more  bool
	}{{0, 5, false}, {-1, 5, false}, {1, 1, true}, {4, 4, true}, {5, 5, false}, {6, 5, false}} {
		g := r.List(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Limit: x.limit})
		if len(g.Kvs) != x.n || g.More != x.more || g.Count != 5 {
			t.Errorf("limit %d: %d pairs, more %v, count %d; want %d, %v, 5", x.limit, len(g.Kvs), g.More, g.Count, x.n, x.more)
		}
		g = r.List(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Limit: x.limit, CountOnly: true})
		if len(g.Kvs) != 0 || g.More || g.Count != 5 {
			t.Errorf("limit %d, count only: %v", x.limit, g)
		}
		g = r.List(&pb.RangeRequest{
			Key: []byte("k"), RangeEnd: []byte("l"), Limit: x.limit, SortOrder: pb.RangeRequest_DESCEND,
		})
		if len(g.Kvs) != x.n || g.More != x.more || g.Count != 5 || string(g.Kvs[0].Key) != "k4" {
			t.Errorf("limit %d, descending: %v", x.limit, g)
		}
	}
}

// Every sort target works in both directions, also with a limit, and sorts before it cuts.
func TestSort(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	r.Set("b", "3") // created first
	r.Set("a", "2")
	r.Set("c", "1")
	r.Set("c", "1")
	r.Set("a", "2")
	r.Set("c", "1") // versions: b 1, a 2, c 3; modified in the order b, a, c
	for _, x := range []struct {
		target pb.RangeRequest_SortTarget
		up     string
	}{
		{pb.RangeRequest_KEY, "a b c"},
		{pb.RangeRequest_VERSION, "b a c"},
		{pb.RangeRequest_CREATE, "b a c"},
		{pb.RangeRequest_MOD, "b a c"},
		{pb.RangeRequest_VALUE, "c a b"},
	} {
		f := strings.Fields(x.up)
		for _, y := range []struct {
			order pb.RangeRequest_SortOrder
			want  string
		}{
			{pb.RangeRequest_ASCEND, x.up},
			{pb.RangeRequest_DESCEND, f[2] + " " + f[1] + " " + f[0]},
		} {
			t.Run(x.target.String()+" "+y.order.String(), func(t *testing.T) {
				r := r.In(t)
				req := &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("z"), SortTarget: x.target, SortOrder: y.order}
				if got := target.Keys(r.List(req).Kvs); got != y.want {
					t.Errorf("order %s, want %s", got, y.want)
				}
				req.Limit = 2
				g := r.List(req)
				if got := target.Keys(g.Kvs); got != y.want[:3] || !g.More || g.Count != 3 {
					t.Errorf("with limit 2: %s, more %v, count %d, want %s, true, 3", got, g.More, g.Count, y.want[:3])
				}
				req.Limit, req.KeysOnly = 0, true
				if got := target.Keys(r.List(req).Kvs); got != y.want {
					t.Errorf("keys only: order %s, want %s", got, y.want)
				}
			})
		}
	}
	// A target without an order means ascending.
	req := &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("z"), SortTarget: pb.RangeRequest_VALUE}
	if got := target.Keys(r.List(req).Kvs); got != "c a b" {
		t.Errorf("target VALUE without order: %s, want c a b", got)
	}
}

// Revision filters are inclusive, cut the pairs but not the count, and go with limits.
func TestRevisionFilters(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	k1 := r.Set("k1", "")
	k2 := r.Set("k2", "")
	k3 := r.Set("k3", "")
	k1mod := r.Set("k1", "")
	for _, x := range []struct {
		name string
		req  *pb.RangeRequest
		want string
		more bool
	}{
		{"none", &pb.RangeRequest{}, "k1 k2 k3", false},
		{"min mod", &pb.RangeRequest{MinModRevision: k3}, "k1 k3", false},
		{"max mod", &pb.RangeRequest{MaxModRevision: k3}, "k2 k3", false},
		{"min and max mod", &pb.RangeRequest{MinModRevision: k2, MaxModRevision: k2}, "k2", false},
		{"min create", &pb.RangeRequest{MinCreateRevision: k2}, "k2 k3", false},
		{"max create", &pb.RangeRequest{MaxCreateRevision: k2}, "k1 k2", false},
		{"create and mod", &pb.RangeRequest{MaxCreateRevision: k1, MinModRevision: k1mod}, "k1", false},
		{"nothing left", &pb.RangeRequest{MinModRevision: k1mod + 1}, "", false},
		{"limit cuts what is left", &pb.RangeRequest{MinModRevision: k3, Limit: 1}, "k1", true},
		{"limit equal to what is left", &pb.RangeRequest{MinModRevision: k3, Limit: 2}, "k1 k3", false},
		{"limit passes over what is filtered", &pb.RangeRequest{MinCreateRevision: k3, Limit: 1}, "k3", false},
		{"sorted", &pb.RangeRequest{MinCreateRevision: k2, SortOrder: pb.RangeRequest_DESCEND, Limit: 1}, "k3", true},
		{"keys only", &pb.RangeRequest{MaxModRevision: k2, KeysOnly: true}, "k2", false},
		{"in the past", &pb.RangeRequest{MaxModRevision: k1, Revision: k3}, "k1", false},
	} {
		t.Run(x.name, func(t *testing.T) {
			x.req.Key, x.req.RangeEnd = []byte("k"), []byte("l")
			g := r.In(t).List(x.req)
			if got := target.Keys(g.Kvs); got != x.want || g.Count != 3 || g.More != x.more {
				t.Errorf("keys %q, count %d, more %v, want %q, 3, %v", got, g.Count, g.More, x.want, x.more)
			}
			x.req.CountOnly = true
			if g := r.In(t).List(x.req); g.Count != 3 || len(g.Kvs) != 0 {
				t.Errorf("count only: %v", g)
			}
		})
	}
}

// keys_only drops values and keeps revisions and versions.
func TestKeysOnly(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	created := r.Set("k1", "value")
	rev := r.Set("k1", "value")
	r.Set("k2", "value")
	for _, sort := range []pb.RangeRequest_SortTarget{pb.RangeRequest_KEY, pb.RangeRequest_VALUE} {
		g := r.List(&pb.RangeRequest{
			Key: []byte("k"), RangeEnd: []byte("l"), KeysOnly: true, SortTarget: sort, SortOrder: pb.RangeRequest_ASCEND,
		})
		if len(g.Kvs) != 2 || g.Count != 2 {
			t.Fatalf("sort %v: %v", sort, g)
		}
		for _, kv := range g.Kvs {
			if len(kv.Value) != 0 {
				t.Errorf("sort %v: value %q in a keys-only answer", sort, kv.Value)
			}
		}
		if kv := g.Kvs[0]; string(kv.Key) != "k1" || kv.Version != 2 || kv.CreateRevision != created || kv.ModRevision != rev {
			t.Errorf("sort %v: %v, want k1 version 2, created %d, modified %d", sort, kv, created, rev)
		}
	}
	g := r.List(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), KeysOnly: true, Revision: created, Limit: 1})
	if len(g.Kvs) != 1 || g.Kvs[0].ModRevision != created || g.Kvs[0].Version != 1 || g.Count != 1 || g.More {
		t.Errorf("keys only in the past: %v", g)
	}
	t.Run("lease", func(t *testing.T) {
		target.SkipEtcd(t, "it omits the lease")
		r := r.In(t)
		id := r.Grant(0, 600)
		r.SetLease("k1", "value", id)
		g := r.List(&pb.RangeRequest{Key: []byte("k1"), KeysOnly: true})
		if len(g.Kvs) != 1 || len(g.Kvs[0].Value) != 0 || g.Kvs[0].Lease != id || g.Kvs[0].Version != 3 {
			t.Errorf("%v, want lease %d and version 3", g.Kvs, id)
		}
	})
}

// A read can name any revision from the compacted to the current one; a negative one means the
// current.
func TestRangeRevisions(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	r.Set("k", "1")
	second := r.Set("k", "2")
	_, third := r.Del("k", "")
	last := r.Set("k", "4")
	value := func(rev int64) string {
		g := r.List(&pb.RangeRequest{Key: []byte("k"), Revision: rev})
		if g.Header.Revision != last {
			t.Errorf("read at %d: header revision %d, want %d", rev, g.Header.Revision, last)
		}
		if len(g.Kvs) == 0 {
			return "none"
		}
		return string(g.Kvs[0].Value)
	}
	for rev, want := range map[int64]string{1: "none", 2: "1", second: "2", third: "none", last: "4", 0: "4", -1: "4", -100: "4"} {
		if got := value(rev); got != want {
			t.Errorf("at %d: %s, want %s", rev, got, want)
		}
	}
	target.WantErr(t, r.ListErr(&pb.RangeRequest{Key: []byte("k"), Revision: last + 1}), rpctypes.ErrGRPCFutureRev)
	r.CompactTo(second)
	if got := value(second); got != "2" {
		t.Errorf("at the compacted revision: %s, want 2", got)
	}
	target.WantErr(t, r.ListErr(&pb.RangeRequest{Key: []byte("k"), Revision: second - 1}), rpctypes.ErrGRPCCompacted)
	target.WantErr(t, r.ListErr(&pb.RangeRequest{Key: []byte("k"), Revision: 1, Serializable: true}), rpctypes.ErrGRPCCompacted)
	target.WantErr(t, r.ListErr(&pb.RangeRequest{Key: []byte("k"), Revision: 1, CountOnly: true}), rpctypes.ErrGRPCCompacted)
	if got := value(-5); got != "4" {
		t.Errorf("negative revision after compaction: %s, want 4", got)
	}
}

// Bad requests are refused with their own code and text, and the server continues.
func TestBadRequests(t *testing.T) {
	t.Parallel()
	c := target.One(t)
	r := c.Members[0].Raw(t)
	r.Set("k", "")
	for _, x := range []struct {
		name string
		err  error
		want error
	}{
		{"range without key", r.ListErr(&pb.RangeRequest{}), rpctypes.ErrGRPCEmptyKey},
		{"range with an end only", r.ListErr(&pb.RangeRequest{RangeEnd: []byte("z")}), rpctypes.ErrGRPCEmptyKey},
		{"unknown sort target", r.ListErr(&pb.RangeRequest{Key: []byte("k"), SortTarget: 100}), rpctypes.ErrGRPCInvalidSortOption},
		{"unknown sort order", r.ListErr(&pb.RangeRequest{Key: []byte("k"), SortOrder: 3}), rpctypes.ErrGRPCInvalidSortOption},
		{"negative sort target", r.ListErr(&pb.RangeRequest{Key: []byte("k"), SortTarget: -1}), rpctypes.ErrGRPCInvalidSortOption},
		{"no key before bad sort", r.ListErr(&pb.RangeRequest{SortTarget: 100}), rpctypes.ErrGRPCEmptyKey},
		{"bad sort before future revision", r.ListErr(&pb.RangeRequest{Key: []byte("k"), SortTarget: 100, Revision: 99}), rpctypes.ErrGRPCInvalidSortOption},
		{"put without key", putErr(r, &pb.PutRequest{Value: []byte("v")}), rpctypes.ErrGRPCEmptyKey},
		{"delete without key", delErr(r, &pb.DeleteRangeRequest{}), rpctypes.ErrGRPCEmptyKey},
		{"delete with an end only", delErr(r, &pb.DeleteRangeRequest{RangeEnd: []byte("z")}), rpctypes.ErrGRPCEmptyKey},
	} {
		t.Run(x.name, func(t *testing.T) { target.WantErr(t, x.err, x.want) })
	}
	r.WantValue("k", "")
}

// Request metadata that is not UTF-8 is refused or ignored, and the server continues.
func TestBadMetadata(t *testing.T) {
	t.Parallel()
	c := target.One(t)
	r := c.Members[0].Raw(t)
	body, err := proto.Marshal(&pb.RangeRequest{Key: []byte("k")})
	if err != nil {
		t.Fatal(err)
	}
	frame := append([]byte{0, 0, 0, 0, byte(len(body))}, body...)
	req, err := http.NewRequest("POST", c.Members[0].ClientURL+"/etcdserverpb.KV/Range", bytes.NewReader(frame))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/grpc")
	req.Header.Set("Te", "trailers")
	req.Header.Set("client-api-version", "3.7\xff\xfe")
	var p http.Protocols
	p.SetUnencryptedHTTP2(true)
	hc := http.Client{Transport: &http.Transport{Protocols: &p}, Timeout: 5 * time.Second}
	defer hc.CloseIdleConnections()
	resp, err := hc.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	io.Copy(io.Discard, resp.Body)
	resp.Body.Close()
	code := resp.Trailer.Get("Grpc-Status") + resp.Header.Get("Grpc-Status")
	if code != "3" && code != "0" {
		t.Errorf("status %q, want 3 (invalid argument) or 0", code)
	}
	r.Set("k", "")
}

// A call whose deadline has passed ends with that code at the client.
func TestDeadline(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	r.Set("k", "")
	if _, err := r.Range(target.Ctx(t, time.Nanosecond), &pb.RangeRequest{Key: []byte("k")}); status.Code(err) != codes.DeadlineExceeded {
		t.Errorf("error %v, want DeadlineExceeded", err)
	}
}

// Pages read as Kubernetes reads them add up to the unpaged list, whatever is written meanwhile.
func TestPagedList(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	const pods = 400
	for _, prefix := range []string{"/registry/leases/", "/registry/pods/", "/registry/services/"} {
		for i := 0; i < pods; i += 100 {
			var ops []*pb.RequestOp
			for j := range 100 {
				ops = append(ops, target.OpPut(fmt.Sprintf("%s%04d", prefix, i+j), "x"))
			}
			r.Do(target.Then(ops...))
		}
	}
	end := []byte("/registry/pods0")
	whole := r.List(&pb.RangeRequest{Key: []byte("/registry/pods/"), RangeEnd: end})
	var paged []string
	key, rev := []byte("/registry/pods/"), int64(0)
	for page := 0; ; page++ {
		g := r.List(&pb.RangeRequest{Key: key, RangeEnd: end, Limit: 70, Revision: rev})
		if page == 0 {
			rev = g.Header.Revision
		}
		if want := int64(pods - len(paged)); g.Count != want {
			t.Errorf("page %d: count %d, want what is left of the range, %d", page, g.Count, want)
		}
		for _, kv := range g.Kvs {
			paged = append(paged, string(kv.Key))
			if string(kv.Value) != "x" {
				t.Errorf("page %d: %s has the later value %q", page, kv.Key, kv.Value)
			}
		}
		// Later writes must not show in later pages.
		r.Set(fmt.Sprintf("/registry/pods/%04dx", 399), "new")
		r.Set(fmt.Sprintf("/registry/pods/%04d", len(paged)), "changed")
		r.Del("/registry/pods/0399", "")
		if !g.More {
			break
		}
		key = append(g.Kvs[len(g.Kvs)-1].Key, 0)
	}
	if got := strings.Join(paged, " "); got != target.Keys(whole.Kvs) {
		t.Errorf("pages give %d keys, not the %d of the whole list", len(paged), len(whole.Kvs))
	}
}

// An answer of several megabytes comes in one message, as large as the client allows.
func TestLargeAnswer(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	v := strings.Repeat("x", 1<<20)
	for i := range 6 {
		r.Set(fmt.Sprint("k", i), v)
	}
	if g := r.List(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}); len(g.Kvs) != 6 || proto.Size(g) < 6<<20 {
		t.Errorf("%d pairs in %d bytes", len(g.Kvs), proto.Size(g))
	}
}

func putErr(r *target.Raw, req *pb.PutRequest) error {
	_, err := r.Put(r.Ctx(), req)
	return err
}

func delErr(r *target.Raw, req *pb.DeleteRangeRequest) error {
	_, err := r.DeleteRange(r.Ctx(), req)
	return err
}
