package rpc

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/internal/test/testenv"
)

// TestSecrets checks that a user can neither learn anything of the keys that it may not read, nor change
// those that it may not write. Two members have the same keys for the user mine, and different ones
// otherwise. The user sends the same random requests to both, and must get the same responses.
func TestSecrets(t *testing.T) {
	testenv.SkipLong(t)
	r := &randomCalls{Rand: rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))}
	a, b := newSpied(t, "a"), newSpied(t, "b")
	refused := 0
	for i := range 3000 {
		switch r.IntN(20) {
		case 0, 1, 2:
			more := r.IntN(4)
			a.hide(r, i, more)
			b.hide(r, i, 3-more)
		case 3:
			create := &rpcpb.WatchCreateRequest{Key: r.key(), RangeEnd: r.end(), StartRevision: r.rev(), PrevKv: r.yes()}
			a.watch(create)
			b.watch(create)
		default:
			c := r.call()
			got, want := a.answer(c), b.answer(c)
			if got != want {
				t.Fatalf("request %d: the responses to %s %v differ:\n%s\n%s", i, c.method, c.req, got, want)
			}
			if strings.Contains(got, "permission denied") {
				refused++
			}
		}
		r.revision = a.node.Revision()
	}
	if x, y := a.delivered(), b.delivered(); x != y {
		t.Errorf("the watchers got different events:\n%s\n%s", x, y)
	}
	a.checkHidden()
	b.checkHidden()
	t.Logf("%d requests were refused", refused)
}

// spied is a member with hidden keys, and a user who would like to know them.
type spied struct {
	*guardedMember
	name      string
	hidden    map[string]string // the keys that the user may not write
	user      context.Context
	watcher   services.Watch_WatchClient
	responses chan *rpcpb.WatchResponse // closed at the end of watcher
	got       map[int64][]string        // what each watcher got
}

func newSpied(t *testing.T, name string) *spied {
	t.Helper()
	s := &spied{guardedMember: serveGuarded(t), name: name, hidden: map[string]string{}, got: map[int64][]string{}, responses: make(chan *rpcpb.WatchResponse, 1000)}
	s.user = metadata.AppendToOutgoingContext(with(t), "token", "mine")
	s.change(&requestpb.InternalRaftRequest{AuthRoleGrantPermission: &rpcpb.AuthRoleGrantPermissionRequest{
		Name: "mine", Perm: &authpb.Permission{PermType: authpb.Permission_WRITE, Key: []byte("write/"), RangeEnd: []byte("write0")},
	}})
	for id := range int64(2) {
		if _, err := s.node.Leases().LeaseGrant(auth.AsMember(t.Context()), &rpcpb.LeaseGrantRequest{ID: 100 + id, TTL: 600}); err != nil {
			t.Fatal(err)
		}
		s.hide(&randomCalls{Rand: rand.New(rand.NewPCG(0, 0))}, int(id), 0)
	}
	var err error
	if s.watcher, err = services.NewWatchClient(s.conn).Watch(s.user); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(s.responses)
		for {
			resp, err := s.watcher.Recv()
			if err != nil {
				return
			}
			s.responses <- resp
		}
	}()
	s.watch(&rpcpb.WatchCreateRequest{Key: []byte("mine/")}) // without a watcher there are no progress notices
	return s
}

// hide writes a hidden key with a lease, the value of a key that the user may only write, and up to three
// more hidden keys. The names or the values are different on each member.
func (s *spied) hide(r *randomCalls, i, more int) {
	s.t.Helper()
	txn := &rpcpb.TxnRequest{}
	put := func(key string, lease int64) {
		value := fmt.Sprint(s.name, r.Uint64())
		txn.Success = append(txn.Success, opPut(&rpcpb.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease}))
		if !strings.HasPrefix(key, "write/") {
			s.hidden[key] = value
		}
	}
	put(fmt.Sprint("leased/", s.name, i%4), int64(100+i%2))
	put("write/a", 0)
	for i, key := range []string{"a", "mine0", "z"} {
		if i < more {
			put(key, 0)
		} else {
			txn.Success = append(txn.Success, opDelete(&rpcpb.DeleteRangeRequest{Key: []byte(key)}))
			delete(s.hidden, key)
		}
	}
	if _, err := s.node.Txn(auth.AsMember(s.t.Context()), txn); err != nil {
		s.t.Fatal(err)
	}
}

// checkHidden checks that the user has not changed a hidden key.
func (s *spied) checkHidden() {
	got := map[string]string{}
	_, err := s.node.Range(auth.AsMember(s.t.Context()), &rpcpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}, func(row []byte) error {
		kv := new(kvpb.KeyValue)
		err := kv.UnmarshalVT(row)
		if key := string(kv.GetKey()); !strings.HasPrefix(key, "mine/") && !strings.HasPrefix(key, "write/") {
			got[key] = string(kv.GetValue())
		}
		return err
	})
	if err != nil || !maps.Equal(got, s.hidden) {
		s.t.Errorf("hidden keys: got %v, %v, want %v", got, err, s.hidden)
	}
}

// watch creates a watcher and waits for the answer.
func (s *spied) watch(r *rpcpb.WatchCreateRequest) {
	s.t.Helper()
	s.send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: r}})
	for !s.receive(<-s.responses).GetCreated() {
	}
}

func (s *spied) send(r *rpcpb.WatchRequest) {
	s.t.Helper()
	if err := s.watcher.Send(r); err != nil {
		s.t.Fatal(err)
	}
}

// receive records a response, which is nil if the stream has ended, and returns it.
func (s *spied) receive(resp *rpcpb.WatchResponse) *rpcpb.WatchResponse {
	s.t.Helper()
	if resp == nil {
		s.t.Fatal("the watch stream has ended")
	}
	id := resp.GetWatchId()
	if resp.GetCreated() {
		s.got[id] = append(s.got[id], "created "+resp.GetCancelReason())
	}
	for _, e := range resp.GetEvents() {
		s.got[id] = append(s.got[id], fmt.Sprint(e))
	}
	return resp
}

// delivered waits until all watchers have got their events, and returns what each of them got. A member
// answers a request for progress only when that is so.
func (s *spied) delivered() string {
	s.t.Helper()
	progress := &rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_ProgressRequest{ProgressRequest: &rpcpb.WatchProgressRequest{}}}
	again := time.NewTicker(20 * time.Millisecond)
	defer again.Stop()
	for {
		select {
		case <-again.C:
			s.send(progress)
		case resp := <-s.responses:
			s.receive(resp)
			if resp.GetWatchId() != -1 || resp.GetCreated() || resp.GetHeader().GetRevision() != s.node.Revision() {
				continue
			}
			var text strings.Builder
			for _, id := range slices.Sorted(maps.Keys(s.got)) {
				fmt.Fprintln(&text, id, s.got[id])
			}
			return text.String()
		}
	}
}

// answer makes a call as the user, and returns the response or error without what may differ.
func (s *spied) answer(c randomCall) string {
	var err error
	resp := c.resp.ProtoReflect().New().Interface()
	switch r := c.req.(type) {
	case *rpcpb.LeaseKeepAliveRequest:
		err = keepAliveCase(services.NewLeaseClient(s.conn), "", 0, r.GetID()).call(s.user)
	default:
		err = s.conn.Invoke(s.user, c.method, c.req, resp)
	}
	if err != nil {
		return err.Error()
	}
	if l, ok := resp.(*rpcpb.LeaseLeasesResponse); ok {
		slices.SortFunc(l.Leases, func(a, b *rpcpb.LeaseStatus) int { return cmp.Compare(a.GetID(), b.GetID()) })
	}
	dropOrigin(resp.ProtoReflect())
	return fmt.Sprint(resp)
}

// dropOrigin removes the ids of the cluster and the member from all headers, and remaining times.
func dropOrigin(m protoreflect.Message) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case slices.Contains([]protoreflect.Name{"cluster_id", "member_id", "raft_term", "leader_id", "remaining_ttl_ms", "TTL"}, f.Name()):
			m.Clear(f)
		case f.Message() == nil:
		case f.IsList():
			for i := range v.List().Len() {
				dropOrigin(v.List().Get(i).Message())
			}
		default:
			dropOrigin(v.Message())
		}
		return true
	})
}
