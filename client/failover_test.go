package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
)

// Reads quickly move away from a frozen member, and use it again only when it responds.
func TestReadsLeaveFrozenMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "a", "b", "c")
		counts := map[string]*atomic.Int64{}
		for _, name := range []string{"a", "b", "c"} {
			counts[name] = new(atomic.Int64)
			n.at(name).onRange = ranges(counts[name], nil)
		}
		c := n.client([]string{"a", "b", "c"})
		synctest.Wait() // wait until all endpoints are connected
		for range 9 {
			get(t, c)
		}
		for name, count := range counts {
			if count.Load() != 3 {
				t.Fatalf("%s was asked %d times of 9", name, count.Load())
			}
		}
		n.at("b").freeze()
		start := time.Now()
		for range 9 {
			get(t, c)
		}
		if took := time.Since(start); took > 200*time.Millisecond {
			t.Fatalf("9 reads took %v, want one short attempt at the frozen member", took)
		}
		n.at("b").thaw()
		n.at("b").cut()                // data for a frozen member is lost in this network
		<-time.After(15 * time.Second) // virtual time
		before := counts["b"].Load()
		for range 9 {
			get(t, c)
		}
		if counts["b"].Load() != before+3 {
			t.Fatalf("b was asked %d times of 9 after it came back", counts["b"].Load()-before)
		}
	})
}

// A write cannot be repeated after a timeout. But the next ones go to other members, also if the caller has no deadline
// and only gives up, as a proxy does when its client has gone.
func TestWritesLeaveFrozenMember(t *testing.T) {
	for _, cancels := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := newNetwork(t, "a", "b", "c")
			for _, name := range []string{"a", "b", "c"} {
				n.at(name).onPut = puts(new(atomic.Int64), nil)
			}
			c := n.client([]string{"a", "b", "c"})
			synctest.Wait() // wait until all endpoints are connected
			for range 3 {   // the first write at each member waits for a probe
				if err := put(t, c); err != nil {
					t.Fatal(err)
				}
			}
			n.at("b").freeze()
			failed := 0
			for range 12 {
				ctx, cancel := context.WithCancel(t.Context())
				if !cancels {
					ctx = deadline(t, 2*time.Second)
				}
				stop := time.AfterFunc(2*time.Second, cancel)
				if _, err := c.Put(ctx, "k", "v"); err != nil {
					failed++
				}
				stop.Stop()
				cancel()
			}
			if failed != 1 {
				t.Errorf("%d of 12 writes failed, want only the first one at the frozen member (canceled: %v)", failed, cancels)
			}
		})
	}
}

func get(t *testing.T, c *client.Client) {
	t.Helper()
	if _, err := c.Get(deadline(t, 20*time.Second), "k"); err != nil {
		t.Fatal(err)
	}
}

// A slow response arrives although each attempt has a time limit. The client and the server can
// both detect the end of an attempt first, so the test repeats it.
func TestSlowReadComesThrough(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "a", "b")
		for _, name := range []string{"a", "b"} {
			n.at(name).onRange = func(ctx context.Context, _ *rpcpb.RangeRequest) (*rpcpb.RangeResponse, error) {
				select {
				case <-time.After(7 * time.Second):
					return new(rpcpb.RangeResponse), nil
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			}
		}
		c := n.client([]string{"a", "b"})
		for range 200 {
			if _, err := c.Get(deadline(t, time.Minute), "k"); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// Endpoints can be replaced while calls are in flight, and these calls finish. Sync reads the
// endpoints from the cluster.
func TestEndpointsChange(t *testing.T) {
	n := newNetwork(t, "a", "b", "c")
	entered, leave := make(chan struct{}), make(chan struct{})
	n.at("a").onPut = func(context.Context, *rpcpb.PutRequest) (*rpcpb.PutResponse, error) {
		close(entered)
		<-leave
		return new(rpcpb.PutResponse), nil
	}
	n.at("b").onMemberList = func(context.Context, *rpcpb.MemberListRequest) (*rpcpb.MemberListResponse, error) {
		return &rpcpb.MemberListResponse{Members: []*rpcpb.Member{
			{Name: "b", ClientURLs: []string{"http://b:2379"}},
			{Name: "c", ClientURLs: []string{"http://c:2379"}, IsLearner: true},
			{ClientURLs: []string{"http://d:2379"}},
		}}, nil
	}
	c := n.client([]string{"a"})
	result := make(chan error, 1)
	go func() {
		_, err := c.Put(deadline(t, time.Minute), "k", "v")
		result <- err
	}()
	<-entered
	if err := c.SetEndpoints("b", "c"); err != nil {
		t.Fatal(err)
	}
	close(leave)
	if err := <-result; err != nil {
		t.Fatalf("a call in flight: %v", err)
	}
	if err := c.SetEndpoints("b"); err != nil {
		t.Fatal(err)
	}
	if err := c.Sync(deadline(t, time.Minute)); err != nil {
		t.Fatal(err)
	}
	if got := c.Endpoints(); len(got) != 1 || got[0] != "http://b:2379" {
		t.Fatalf("endpoints %v", got)
	}
	if err := c.SetEndpoints(); !errors.Is(err, client.ErrNoEndpoints) {
		t.Fatalf("no endpoints: %v", err)
	}
	if err := c.SetEndpoints("ftp://x"); err == nil || len(c.Endpoints()) != 1 {
		t.Fatalf("bad endpoint: %v, now %v", err, c.Endpoints())
	}
}

// A call does not wait for an endpoint that takes long to connect if another one is connected.
func TestSlowConnection(t *testing.T) {
	n := newNetwork(t, "good")
	var calls atomic.Int64
	n.at("good").onPut = puts(&calls, nil)
	ended := make(chan struct{})
	c := n.client([]string{"slow", "good"}, client.WithDialTimeout(time.Minute), client.WithDialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		if address != "slow:2379" {
			return n.dial(ctx, network, address)
		}
		<-ctx.Done()
		close(ended)
		return nil, ctx.Err()
	}))
	for range 4 {
		if _, err := c.Put(t.Context(), "k", "v"); err != nil { // a write has no time limit for each attempt
			t.Fatal(err)
		}
	}
	select {
	case <-ended:
		t.Error("the calls waited for the slow endpoint")
	default:
	}
}

// Reads go to another endpoint when a proxy in front of the first one fails.
func TestReadsLeaveBrokenProxy(t *testing.T) {
	for name, fail := range map[string]http.HandlerFunc{
		"HTTP 500": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) },
		"reset":    func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"timeout": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/grpc")
			w.Header().Set("Grpc-Status", fmt.Sprint(uint32(codes.DeadlineExceeded)))
			w.Header().Set("Grpc-Message", "context deadline exceeded")
		},
	} {
		t.Run(name, func(t *testing.T) {
			proxy := httptest.NewUnstartedServer(fail)
			proxy.Config.Protocols = new(http.Protocols)
			proxy.Config.Protocols.SetUnencryptedHTTP2(true)
			proxy.Start()
			defer proxy.Close()
			n := newNetwork(t, "good")
			var calls atomic.Int64
			n.at("good").onRange = ranges(&calls, nil)
			bad := proxy.Listener.Addr().String()
			c := n.client([]string{bad, "good"}, client.WithDialer(func(ctx context.Context, network, address string) (net.Conn, error) {
				if address == bad {
					return new(net.Dialer).DialContext(ctx, network, address)
				}
				return n.dial(ctx, network, address)
			}))
			ctx := deadline(t, 20*time.Second)
			// All reads of one client alternate between the endpoints.
			for range 10 {
				if _, err := c.Get(ctx, "k"); err != nil {
					t.Fatal(err)
				}
				s, err := c.Scan(ctx, "k")
				if err != nil {
					t.Fatal(err)
				}
				for _, err := range s.All() {
					if err != nil {
						t.Fatal(err)
					}
				}
			}
		})
	}
}
