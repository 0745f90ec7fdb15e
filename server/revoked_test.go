package server

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/watch"
)

// rightsTest revokes and grants the right of the user u to the keys below s/, while u reads, watches and
// writes at all members.
type rightsTest struct {
	*cluster
	user    *auth.Caller
	granted atomic.Int64  // the round whose grant has begun
	reads   atomic.Int64  // secrets that u could read
	calls   chan struct{} // receives a value after a call of u, if somebody waits for it
	done    chan struct{}

	mu     sync.Mutex // guards random
	random *rand.Rand
}

// intN returns a random number below n.
func (c *rightsTest) intN(n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.random.IntN(n)
}

// change changes users or roles at any member.
func (c *rightsTest) change(r *requestpb.InternalRaftRequest) {
	c.t.Helper()
	if _, err := c.any().ChangeUsers(auth.AsMember(c.t.Context()), r); err != nil {
		c.t.Fatal(err)
	}
}

func (c *rightsTest) any() *Node { return c.nodes[c.intN(len(c.nodes))] }

func (c *rightsTest) grant() {
	c.t.Helper()
	c.change(&requestpb.InternalRaftRequest{AuthRoleGrantPermission: &rpcpb.AuthRoleGrantPermissionRequest{
		Name: "r", Perm: &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("s/"), RangeEnd: []byte("s0")},
	}})
}

// see checks a value that u has got. The secret of a round may be seen once the right is granted again.
func (c *rightsTest) see(how string, value []byte) {
	var round int64
	if n, err := fmt.Sscanf(string(value), "secret %d", &round); n != 1 || err != nil {
		return
	}
	c.reads.Add(1)
	if granted := c.granted.Load(); granted < round {
		c.t.Errorf("%s: u got the secret of round %d in round %d", how, round, granted)
	}
}

// again calls f until the test is done.
func (c *rightsTest) again(f func(ctx context.Context) error) func() {
	return func() {
		ctx := auth.NewContext(c.t.Context(), c.user)
		for {
			if err := f(ctx); err != nil && !errors.Is(err, errs.ErrPermissionDenied) {
				c.t.Error(err)
			}
			select {
			case <-c.done:
				return
			case c.calls <- struct{}{}:
			case <-time.After(time.Duration(c.intN(300)) * time.Microsecond):
			}
		}
	}
}

// watch reads the events of one watcher until it is cancelled.
func (c *rightsTest) watch(ctx context.Context, n *Node) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := n.Hub().Open(watch.StreamOptions{})
	defer s.Close()
	if _, err := s.Create(watch.CreateOptions{Caller: c.user, Key: []byte("s/"), End: []byte("s0")}); err != nil {
		return nil // not permitted now
	}
	go func() {
		select {
		case <-c.done:
			cancel()
		case <-ctx.Done():
		}
	}()
	for {
		responses, err := s.Next(ctx)
		if err != nil {
			return nil // the test is done
		}
		for i := range responses {
			events, err := responses[i].Events()
			if err != nil {
				return err
			}
			for _, e := range events {
				c.see("watch", e.GetKv().GetValue())
			}
			if responses[i].Canceled {
				return nil
			}
		}
	}
}

// observe starts everything that u does at a member.
func (c *rightsTest) observe(all *sync.WaitGroup, n *Node) {
	key := []byte("s/secret")
	for _, serializable := range []bool{false, true} {
		r := &rpcpb.RangeRequest{Key: key, Serializable: serializable}
		all.Go(c.again(func(ctx context.Context) error {
			var got kvpb.KeyValue
			_, err := n.Range(ctx, r, func(row []byte) error { return got.UnmarshalVT(row) })
			if err == nil {
				c.see("range", got.GetValue())
			}
			return err
		}))
	}
	all.Go(c.again(func(ctx context.Context) error {
		resp, err := n.Txn(ctx, &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestRange{RequestRange: &rpcpb.RangeRequest{Key: key}}}}})
		if err == nil && len(resp.GetResponses()[0].GetResponseRange().GetKvs()) > 0 {
			c.see("txn", resp.GetResponses()[0].GetResponseRange().GetKvs()[0].GetValue())
		}
		return err
	}))
	all.Go(c.again(func(ctx context.Context) error {
		resp, err := n.Put(ctx, &rpcpb.PutRequest{Key: []byte("s/written"), PrevKv: true})
		if err == nil {
			c.see("put", resp.GetPrevKv().GetValue())
		}
		return err
	}))
	all.Go(c.again(func(ctx context.Context) error { return c.watch(ctx, n) }))
}

// kept checks that nobody has replaced the secret of a round.
func (c *rightsTest) kept(key string, round int64) {
	var kv kvpb.KeyValue
	_, err := c.any().Range(auth.AsMember(c.t.Context()), &rpcpb.RangeRequest{Key: []byte(key)}, func(row []byte) error { return kv.UnmarshalVT(row) })
	if got, want := string(kv.GetValue()), fmt.Sprint("secret ", round); err != nil || got != want {
		c.t.Errorf("%s: got %q, %v, want %q", key, got, err, want)
	}
}

// TestRevokedRights checks that a user gets nothing, at any member, that was written after its right was
// revoked, and that nothing is written that it sends after that.
func TestRevokedRights(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &rightsTest{cluster: newCluster(t, 3).run(), calls: make(chan struct{}), done: make(chan struct{})}
		c.random = rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
		for _, r := range []*requestpb.InternalRaftRequest{
			{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: auth.Root, HashedPassword: "x"}},
			{AuthUserGrantRole: &rpcpb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}},
			{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: "u", HashedPassword: "x"}},
			{AuthRoleAdd: &rpcpb.AuthRoleAddRequest{Name: "r"}},
			{AuthUserGrantRole: &rpcpb.AuthUserGrantRoleRequest{User: "u", Role: "r"}},
			{AuthEnable: &rpcpb.AuthEnableRequest{}},
		} {
			c.change(r)
		}
		c.grant()
		c.user = &auth.Caller{User: "u", Revision: 100}
		var all sync.WaitGroup
		for _, n := range c.nodes {
			c.observe(&all, n)
		}
		for round := int64(1); round <= 40 && !t.Failed(); round++ {
			c.change(&requestpb.InternalRaftRequest{AuthRoleRevokePermission: &rpcpb.AuthRoleRevokePermissionRequest{Role: "r", Key: []byte("s/"), RangeEnd: []byte("s0")}})
			for _, key := range []string{"s/written", "s/secret"} {
				if _, err := c.any().Put(auth.AsMember(t.Context()), &rpcpb.PutRequest{Key: []byte(key), Value: fmt.Append(nil, "secret ", round)}); err != nil {
					t.Fatal(err)
				}
			}
			for range c.intN(30) {
				<-c.calls
			}
			c.kept("s/written", round)
			c.granted.Store(round)
			c.grant()
			for seen := c.reads.Load(); c.reads.Load() == seen; {
				<-c.calls
			}
		}
		close(c.done)
		all.Wait()
	})
}
