package scenarios

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// TestCancelledReadsLeaveTheServerAlive is about report 4. It cancels read-only transactions over
// all keys of a large store. Each must return Canceled, or its answer if that was faster, and the
// server must survive.
func TestCancelledReadsLeaveTheServerAlive(t *testing.T) {
	t.Parallel()
	_, c := single(t)
	const keys = 20_000
	load(t, c, keys, func(i int) string { return fmt.Sprintf("k%06d", i) }, "some value")
	seed := testenv.SeedOr(t, 0)
	rng := rand.New(rand.NewPCG(seed, 0))
	all := clientv3.OpGet("\x00", clientv3.WithFromKey(), clientv3.WithSerializable())
	for range 100 {
		ctx, cancel := context.WithCancel(limited(t))
		go func() {
			// Cancel at any moment of the transaction.
			time.Sleep(time.Duration(rng.Int64N(int64(20 * time.Millisecond))))
			cancel()
		}()
		r, err := c.Txn(ctx).Then(all, all).Commit()
		<-ctx.Done()
		switch {
		case err == nil:
			if n := len(r.Responses[1].GetResponseRange().Kvs); n != keys {
				t.Fatalf("the transaction returned %d keys", n)
			}
		case !errors.Is(err, context.Canceled) && status.Code(err) != codes.Canceled:
			t.Fatalf("unexpected error of a cancelled read: %v", err)
		}
	}
	if got := must.Get(c.Get(limited(t), "k", clientv3.WithPrefix(), clientv3.WithCountOnly()))(t); got.Count != keys {
		t.Errorf("%d keys afterwards", got.Count)
	}
}

// TestMalformedRequestsAreAnswered is about report 9. It sends requests with undefined enum values
// and invalid metadata. They must be refused as invalid.
func TestMalformedRequestsAreAnswered(t *testing.T) {
	t.Parallel()
	m, c := single(t)
	must.Get(c.Put(limited(t), "k", "v"))(t)
	// The client of gRPC refuses to send such requests.
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	call := func(method string, r proto.Message, version string) (code, text string) {
		t.Helper()
		data := must.Get(proto.Marshal(r))(t)
		body := binary.BigEndian.AppendUint32([]byte{0}, uint32(len(data)))
		req := must.Get(http.NewRequestWithContext(limited(t), http.MethodPost, m.ClientURL+method, bytes.NewReader(append(body, data...))))(t)
		req.Header.Set("Content-Type", "application/grpc")
		req.Header.Set("TE", "trailers")
		if version != "" {
			req.Header.Set("client-api-version", version)
		}
		resp := must.Get(transport.RoundTrip(req))(t)
		defer resp.Body.Close()
		must.Get(io.Copy(io.Discard, resp.Body))(t)
		for _, h := range []http.Header{resp.Header, resp.Trailer} {
			if h.Get("grpc-status") != "" {
				return h.Get("grpc-status"), h.Get("grpc-message")
			}
		}
		t.Fatalf("%s returned no status: %v", method, resp)
		return "", ""
	}
	const get, alarm = "/etcdserverpb.KV/Range", "/etcdserverpb.Maintenance/Alarm"
	invalid := fmt.Sprint(int(codes.InvalidArgument))
	for _, x := range []struct {
		method  string
		request proto.Message
		version string
		want    string
	}{
		{get, &pb.RangeRequest{Key: []byte("k")}, "3.7.3", "0"},
		{get, &pb.RangeRequest{Key: []byte("k"), SortOrder: 1, SortTarget: 100}, "", invalid},
		{get, &pb.RangeRequest{Key: []byte("k"), SortOrder: 100}, "", invalid},
		{get, &pb.RangeRequest{Key: []byte("k")}, "\xff\xfe", invalid},
		// The request names no kind of alarm, so none is activated.
		{alarm, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE}, "", "0"},
	} {
		if code, text := call(x.method, x.request, x.version); code != x.want {
			t.Errorf("%v, version %q: %s %s, want %s", x.request, x.version, code, text, x.want)
		}
	}
	if got := must.Get(c.AlarmList(limited(t)))(t); len(got.Alarms) != 0 {
		t.Errorf("unexpected alarms: %v", got.Alarms)
	}
}

// TestPagesAreTheList is about report 10. It reads pages of a list like Kubernetes, beside many
// other keys and while keys change. The pages must be the list at one revision.
func TestPagesAreTheList(t *testing.T) {
	t.Parallel()
	_, c := single(t)
	const pods, limit = 1000, 130
	load(t, c, 20_000, func(i int) string { return fmt.Sprintf("/registry/events/%06d", i) }, "event")
	load(t, c, pods, func(i int) string { return fmt.Sprintf("/registry/pods/%04d", i) }, "pod")
	const prefix = "/registry/pods/"
	whole := must.Get(c.Get(limited(t), prefix, clientv3.WithPrefix()))(t)
	var got []string
	from, end, left := prefix, clientv3.GetPrefixRangeEnd(prefix), int64(pods)
	for more := true; more; {
		page := must.Get(c.Get(limited(t), from, clientv3.WithRange(end), clientv3.WithLimit(limit), clientv3.WithRev(whole.Header.Revision)))(t)
		if more = page.More; page.Count != left || more != (left > limit) {
			t.Fatalf("from %s: count %d, more %t, with %d keys left", from, page.Count, more, left)
		}
		for _, kv := range page.Kvs {
			got = append(got, kv.String())
		}
		left -= int64(len(page.Kvs))
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		must.Get(c.Put(limited(t), prefix+fmt.Sprintf("%04d-new", len(got)+3), "new"))(t)
		must.Get(c.Delete(limited(t), prefix+fmt.Sprintf("%04d", len(got)+5)))(t)
	}
	for i, kv := range whole.Kvs {
		if i >= len(got) || got[i] != kv.String() {
			t.Fatalf("only the first %d of %d keys are equal", i, len(whole.Kvs))
		}
	}
	if len(got) != pods {
		t.Errorf("%d keys, want %d", len(got), pods)
	}
}
