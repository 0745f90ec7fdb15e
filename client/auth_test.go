package client_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testenv"
)

// guard makes members require a token, which they issue for a password.
type guard struct {
	mu       sync.Mutex
	password string
	token    string
	logins   int
}

func newGuard(n *network, password string) *guard {
	g := &guard{password: password}
	for _, m := range n.members {
		m.onAuthenticate = g.login
		m.onPut = func(ctx context.Context, _ *rpcpb.PutRequest) (*rpcpb.PutResponse, error) {
			return new(rpcpb.PutResponse), g.check(ctx)
		}
	}
	return g
}

func (g *guard) login(_ context.Context, r *rpcpb.AuthenticateRequest) (*rpcpb.AuthenticateResponse, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.Name != "u" || r.Password != g.password {
		return nil, grpcerr.ToStatus(errs.ErrAuthFailed)
	}
	g.logins++
	g.token = fmt.Sprint("token", g.logins)
	return &rpcpb.AuthenticateResponse{Token: g.token}, nil
}

// check returns the error for a call without the last token.
func (g *guard) check(ctx context.Context) error {
	md, _ := metadata.FromIncomingContext(ctx)
	g.mu.Lock()
	defer g.mu.Unlock()
	if got := md.Get("token"); len(got) != 1 || got[0] != g.token {
		return grpcerr.ToStatus(errs.ErrInvalidAuthToken)
	}
	return nil
}

// revoke makes all tokens invalid, and changes the password.
func (g *guard) revoke(password string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.token, g.password = "", password
}

func put(t *testing.T, c *client.Client) error {
	_, err := c.Put(deadline(t, time.Minute), "k", "v")
	return err
}

// The client fetches a token once, and again when the server refuses it. The call succeeds.
func TestTokenRenewal(t *testing.T) {
	n := newNetwork(t, "a")
	g := newGuard(n, "p")
	c := n.client([]string{"a"}, client.WithCredentials("u", "p"))
	var wg sync.WaitGroup
	for want := 1; want < 4; want++ {
		for range 20 {
			wg.Go(func() {
				if err := put(t, c); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if g.logins != want {
			t.Fatalf("%d logins, want %d", g.logins, want)
		}
		g.revoke("p")
	}
	bad := n.client([]string{"a"}, client.WithCredentials("u", "wrong"))
	if err := put(t, bad); !errors.Is(err, errs.ErrAuthFailed) {
		t.Fatalf("wrong password: %v", err)
	}
}

// A call ends if the server refuses every token.
func TestTokenRefusedForever(t *testing.T) {
	testenv.SkipLong(t)
	n := newNetwork(t, "a")
	g := newGuard(n, "p")
	var calls atomic.Int64
	n.at("a").onPut = func(context.Context, *rpcpb.PutRequest) (*rpcpb.PutResponse, error) {
		calls.Add(1)
		return nil, grpcerr.ToStatus(errs.ErrAuthOldRevision)
	}
	if err := put(t, n.client([]string{"a"}, client.WithCredentials("u", "p"))); !errors.Is(err, errs.ErrAuthOldRevision) {
		t.Errorf("error %v", err)
	}
	if calls.Load() != int64(g.logins) || g.logins < 3 || g.logins > 20 {
		t.Errorf("%d calls and %d logins", calls.Load(), g.logins)
	}
}

// Members without the private key of JSON Web Tokens cannot issue tokens. The client asks others.
func TestLoginAtAnotherMember(t *testing.T) {
	n := newNetwork(t, "a", "b", "c")
	newGuard(n, "p")
	verifyOnly := func(context.Context, *rpcpb.AuthenticateRequest) (*rpcpb.AuthenticateResponse, error) {
		return nil, grpcerr.ToStatus(errs.ErrVerifyOnlyKey)
	}
	n.at("a").onAuthenticate, n.at("b").onAuthenticate = verifyOnly, verifyOnly
	if err := put(t, n.client([]string{"a", "b", "c"}, client.WithCredentials("u", "p"))); err != nil {
		t.Error(err)
	}
	if err := put(t, n.client([]string{"a", "b"}, client.WithCredentials("u", "p"))); !errors.Is(err, errs.ErrVerifyOnlyKey) {
		t.Errorf("no member with the key: %v", err)
	}
}

// A password may change while the client is in use. Until the program knows the new one, its calls
// fail, and its watches and keepers wait.
func TestPasswordChanges(t *testing.T) {
	n := newNetwork(t, "a")
	g := newGuard(n, "old")
	streams := make(chan context.CancelFunc, 10) // end the open streams
	open := func(ctx context.Context) (context.Context, error) {
		if err := g.check(ctx); err != nil {
			return nil, err
		}
		ctx, cancel := context.WithCancel(ctx)
		streams <- cancel
		return ctx, nil
	}
	n.at("a").onKeepAlive = func(s grpc.BidiStreamingServer[rpcpb.LeaseKeepAliveRequest, rpcpb.LeaseKeepAliveResponse]) error {
		ctx, err := open(s.Context())
		if err != nil {
			return err
		}
		req, err := s.Recv()
		if err != nil {
			return err
		}
		if err := s.Send(&rpcpb.LeaseKeepAliveResponse{ID: req.ID, TTL: 3600}); err != nil {
			return err
		}
		<-ctx.Done()
		return grpcerr.ToStatus(errs.ErrInvalidAuthToken)
	}
	n.at("a").onWatch = func(s grpc.BidiStreamingServer[rpcpb.WatchRequest, rpcpb.WatchResponse]) error {
		ctx, err := open(s.Context())
		if err != nil {
			return err
		}
		req, err := s.Recv()
		if err != nil {
			return err
		}
		if err := s.Send(&rpcpb.WatchResponse{WatchId: req.GetCreateRequest().GetWatchId(), Created: true, Header: &rpcpb.ResponseHeader{Revision: 1}}); err != nil {
			return err
		}
		<-ctx.Done()
		return grpcerr.ToStatus(errs.ErrInvalidAuthToken)
	}

	var password atomic.Value
	password.Store("old")
	from := func(context.Context) (string, string, error) { return "u", password.Load().(string), nil }
	c := n.client([]string{"a"}, client.WithCredentialsFrom(from))
	fixed := n.client([]string{"a"}, client.WithCredentials("u", "old"))
	keeper, watcher := c.KeepAlive(t.Context(), 1), c.Watch(t.Context(), "k")
	<-keeper.Renewed()
	if err := put(t, c); err != nil {
		t.Fatal(err)
	}
	(<-streams)()
	(<-streams)()
	g.revoke("new")
	for range 3 {
		if err := put(t, c); !errors.Is(err, errs.ErrAuthFailed) {
			t.Errorf("with the old password: %v", err)
		}
	}
	lost := fixed.KeepAlive(t.Context(), 1)
	<-lost.Done()
	if !errors.Is(lost.Err(), errs.ErrAuthFailed) {
		t.Errorf("keeper of a client with a wrong password: %v", lost.Err())
	}
	password.Store("new")
	<-streams
	<-streams
	if err := put(t, c); err != nil {
		t.Error(err)
	}
	if keeper.Err() != nil {
		t.Errorf("the keeper ended: %v", keeper.Err())
	}
	watcher.Close()
}

// With authentication, a member refuses the health checks of a client that has no valid token. The client
// must still see whether the member has a leader.
func TestHealthWithAuthentication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "a", "b")
		newGuard(n, "p")
		var calls atomic.Int64
		n.at("a").onPut = func(context.Context, *rpcpb.PutRequest) (*rpcpb.PutResponse, error) {
			calls.Add(1)
			return nil, grpcerr.ToStatus(errs.ErrNoLeader)
		}
		n.at("a").onMemberList = func(ctx context.Context, _ *rpcpb.MemberListRequest) (*rpcpb.MemberListResponse, error) {
			if md, _ := metadata.FromIncomingContext(ctx); len(md.Get("hasleader")) > 0 && calls.Load() > 0 {
				return nil, grpcerr.ToStatus(errs.ErrNoLeader)
			}
			return nil, grpcerr.ToStatus(errs.ErrUserEmpty)
		}
		c := n.client([]string{"a", "b"}, client.WithCredentials("u", "p"))
		for calls.Load() == 0 {
			if err := put(t, c); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second) // several health checks
		before := calls.Load()
		for range 10 {
			if err := put(t, c); err != nil {
				t.Fatal(err)
			}
		}
		if got := calls.Load() - before; got != 0 {
			t.Errorf("%d calls went to a member without a leader", got)
		}
	})
}
