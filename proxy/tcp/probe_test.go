package tcp

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/coordd/coordd/api/codec"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/clock"
)

// lagging is a member whose linearizable reads take a time.
type lagging struct {
	services.UnimplementedClusterServer
	name string
	ln   *bufconn.Listener
	lag  atomic.Int64
	last atomic.Value // the latest net.Conn to this member
	off  atomic.Bool  // attempts to connect get no response
}

func (m *lagging) MemberList(ctx context.Context, r *rpcpb.MemberListRequest) (*rpcpb.MemberListResponse, error) {
	if r.Linearizable {
		if err := clock.Sleep(ctx, time.Duration(m.lag.Load())); err != nil {
			return nil, err
		}
	}
	return &rpcpb.MemberListResponse{Members: []*rpcpb.Member{{Name: m.name}}}, nil
}

// gateway returns two members behind a forwarder. connect returns a new client, as a function that
// returns the name of its member.
func gateway(t *testing.T) (a, b *lagging, connect func() func() string) {
	members := map[string]*lagging{"a:1": {name: "a"}, "b:1": {name: "b"}}
	for _, m := range members {
		m.ln = bufconn.Listen(1 << 16)
		s := grpc.NewServer(grpc.ForceServerCodecV2(codec.New()))
		services.RegisterClusterServer(s, m)
		go func() { _ = s.Serve(m.ln) }()
		t.Cleanup(s.Stop)
	}
	f, _ := New(Config{Targets: []string{"a:1", "b:1"}, ProbeInterval: time.Second})
	f.dialer = func(ctx context.Context, _, address string) (net.Conn, error) {
		if members[address].off.Load() {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		conn, err := members[address].ln.DialContext(ctx)
		if err == nil {
			members[address].last.Store(conn)
		}
		return conn, err
	}
	ln := bufconn.Listen(1 << 16)
	go func() { _ = f.Serve(ln) }()
	t.Cleanup(func() { f.Close(t.Context()) })
	dial := client.WithDialer(func(ctx context.Context, _, _ string) (net.Conn, error) { return ln.DialContext(ctx) })
	return members["a:1"], members["b:1"], func() func() string {
		c, _ := client.New([]string{"gateway"}, dial)
		t.Cleanup(func() { _ = c.Close() })
		return func() string {
			resp, err := services.NewClusterClient(c.Conn()).MemberList(t.Context(), new(rpcpb.MemberListRequest))
			if err != nil {
				t.Fatal(err)
			}
			return resp.Members[0].Name
		}
	}
}

func TestSickTargets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, connect := gateway(t)
		old := connect()
		old()
		for _, step := range []struct {
			a, b  time.Duration
			old   string
			fresh int // of four new clients, those at a
		}{
			{time.Hour, time.Hour, "a", 2},
			{300 * time.Millisecond, 200 * time.Millisecond, "a", 2},
			{300 * time.Millisecond, 0, "a", 0},
			{time.Hour, 0, "b", 0},
			{0, 0, "b", 2},
		} {
			a.lag.Store(int64(step.a))
			b.lag.Store(int64(step.b))
			time.Sleep(10500 * time.Millisecond)
			at, fresh := old(), connect()()+connect()()+connect()()+connect()()
			if at != step.old || strings.Count(fresh, "a") != step.fresh {
				t.Errorf("%v: the old client is at %s, new ones at %s", step, at, fresh)
			}
		}
	})
}

func TestSilentTargetDelaysLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, connect := gateway(t)
		a.off.Store(true)
		begin := time.Now()
		if at := connect()(); at != "b" || time.Since(begin) > fallbackDelay {
			t.Errorf("at %s after %v", at, time.Since(begin))
		}
	})
}

// A member at its limit of connections lets that of the probes wait, but serves its clients.
func TestFullTargetKeepsItsClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, connect := gateway(t)
		old := connect()
		old()
		a.off.Store(true)
		if time.Sleep(30500 * time.Millisecond); old() != "a" {
			t.Error("the client has lost its connection")
		}
	})
}

// The probes lose their connection, and need long for the next one, as with slow DNS.
func TestSlowRedialOfProbesKeepsClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, connect := gateway(t)
		old := connect()
		old()
		time.Sleep(2500 * time.Millisecond)
		a.off.Store(true)
		_ = a.last.Load().(net.Conn).Close()
		time.Sleep(30 * time.Second)
		if old() != "a" {
			t.Error("the client has lost its connection")
		}
	})
}

// Clients wait for the only target although it is slow, but not more of them than maxSlowDials.
func TestSlowDials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := New(Config{Targets: []string{"a:1"}})
		defer f.Close(t.Context())
		f.dialer = func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, _ := net.Pipe()
			return conn, clock.Sleep(ctx, 5*dialTimeout)
		}
		var connected atomic.Int64
		for range maxSlowDials + 1 {
			go func() {
				if _, _, err := f.connect(); err == nil {
					connected.Add(1)
				}
			}()
		}
		time.Sleep(6 * dialTimeout)
		if got := connected.Load(); got != maxSlowDials {
			t.Errorf("%d clients are connected, want %d", got, maxSlowDials)
		}
	})
}

// A look-up of the SRV records may take longer than the interval between two of them.
func TestSlowFind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		find := func(ctx context.Context) ([]string, error) {
			return []string{"b:1"}, clock.Sleep(ctx, 5*time.Second)
		}
		f, _ := New(Config{Targets: []string{"a:1"}, CheckInterval: time.Second, Find: find})
		defer f.Close(t.Context())
		time.Sleep(10 * time.Second)
		if got := f.turn()[0].address; got != "b:1" {
			t.Errorf("the target is still %s", got)
		}
	})
}
