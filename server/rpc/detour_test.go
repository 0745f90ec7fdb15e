package rpc

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/protocol"
	"github.com/coordd/coordd/server/health"
)

// slowNode is a member that refuses for its slowness until it is cured.
type slowNode struct {
	Node
	cured   atomic.Bool
	changes health.Changes
}

func (n *slowNode) FollowHealth() (health.State, <-chan struct{}) { return n.changes.Follow() }

func (n *slowNode) Health() health.State {
	if n.cured.Load() {
		return health.State{}
	}
	return health.State{Slow: "slow"}
}

func tcpAddr(s string) net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(s)) }

// fromAfar gives connections in memory the address of another machine.
type fromAfar struct {
	credentials.TransportCredentials
}

func (f fromAfar) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return f.TransportCredentials.ServerHandshake(farConn{c})
}

type farConn struct{ net.Conn }

func (farConn) RemoteAddr() net.Addr { return tcpAddr("203.0.113.77:1") }

func TestSlowMemberSendsClientsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := new(slowNode)
		n.changes.State = n.Health
		s := serve(t, func(c *Config) { n.Node, c.Node = c.Node, n })
		defer s.Close()
		dial := func() *grpc.ClientConn {
			return dialServer(t, s.NewServer(grpc.Creds(s.TrackConnections(fromAfar{insecure.NewCredentials()}))))
		}
		etcd, other := context.WithoutCancel(with(t, protocol.APIVersion, "3.7")), t.Context()
		put := func(ctx context.Context, conn *grpc.ClientConn, want string, wait time.Duration) {
			t.Helper()
			begin, revision := time.Now(), n.Revision()
			wantText(t, putOver(ctx, conn), want)
			if synctest.Wait(); time.Since(begin) != wait || (n.Revision() > revision) != (want == "") {
				t.Errorf("the put took %v, and made %d revisions", time.Since(begin), n.Revision()-revision)
			}
		}
		put(etcd, s.conn, "", 0)
		s.conn = dial()
		for name, call := range somethingOfEach(t, s) {
			if err := call(other); (err != nil) != (name == "put" || name == "range" || name == "local range") {
				t.Errorf("%s: %v", name, err)
			}
		}
		put(other, s.conn, errs.NotReady+"slow", 0)

		conn, stranger := dial(), dial()
		_, err := services.NewAuthClient(conn).UserList(etcd, &rpcpb.AuthUserListRequest{}, plainType)
		wantText(t, err, "")
		put(etcd, conn, errs.NotSent, 0)
		conn.Connect() // as etcd's client does
		synctest.Wait()
		put(other, stranger, errs.NotReady+"slow", 0)
		put(etcd, conn, errs.NotSent, detourTime)
		time.Sleep(detourTime) // the member forgets a client that does not return
		put(etcd, conn, errs.NotSent, 0)
		time.AfterFunc(time.Second, func() { n.cured.Store(true); n.FollowHealth() })
		put(etcd, conn, "", time.Second)

		n.cured.Store(false)
		put(etcd, conn, errs.NotSent, 0)
		time.AfterFunc(time.Second, s.EndWaits)
		put(etcd, conn, errs.NotSent, time.Second)
	})
}

func TestSlowMemberKeepsConnectionWithLocks(t *testing.T) {
	c := &trackedConn{pingConn: newPingConn(farConn{})}
	ctx := peer.NewContext(t.Context(), &peer.Peer{Addr: c.RemoteAddr()})
	for fate, refused := range map[int32]bool{0: true, withLocks: false} {
		c.fate.Store(fate)
		if err := new(detour).refuse(ctx, &method{methodRow: methodOf(services.Lock_Unlock_FullMethodName)}, "slow"); (err != nil) != refused {
			t.Errorf("fate %d: %v", fate, err)
		}
	}
}

func TestOnMachine(t *testing.T) {
	own := []net.Addr{&net.IPNet{IP: net.ParseIP("10.0.1.1"), Mask: net.CIDRMask(24, 32)}, &net.IPNet{IP: net.ParseIP("fe80::1")}}
	for from, want := range map[string]bool{
		"127.0.0.2:1": true, "[::1]:1": true, "10.0.0.1:1": true, "[::ffff:10.0.1.1]:1": true, "[fe80::1%eth0]:1": true,
		"10.0.0.2:1": false, "10.0.1.2:1": false, "[fe80::2%eth0]:1": false,
	} {
		if onMachine(&peer.Peer{Addr: tcpAddr(from), LocalAddr: tcpAddr("10.0.0.1:2379")}, own) != want {
			t.Errorf("%s: want %t", from, want)
		}
	}
	if !onMachine(&peer.Peer{Addr: &net.UnixAddr{Name: "@"}}, nil) {
		t.Error("a Unix socket leads to another machine")
	}
}
