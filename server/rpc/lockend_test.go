package rpc

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/protocol"
	"github.com/coordd/coordd/protocol/hangup"
)

// holderLink is the connection of a client with locks, seen from both ends.
type holderLink struct {
	net.Listener
	*served
	server *grpc.Server
	conns  *Connections
	table  *ConnTable
	socket net.Conn // the member's end, below gRPC
	client *grpc.ClientConn
	cancel func()        // ends the streams
	silent chan struct{} // closed when the client stops reading
}

func (l *holderLink) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	conn = l.table.Track(conn, func() {})
	if l.socket == nil {
		l.socket = conn
	}
	return conn, nil
}

func (l *holderLink) Close() error { return l.Listener.Close() }

// deafConn is a client's connection that loses what it receives once silent is closed.
type deafConn struct {
	net.Conn
	silent <-chan struct{}
}

func (c deafConn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		select {
		case <-c.silent:
			if err != nil {
				return 0, err
			}
		default:
			return n, err
		}
	}
}

// Only the locks of streams are released at once, and only if their client ends them. The leases of the test member
// never expire, so each key that the member has not deleted is left.
func TestWhoEndsALock(t *testing.T) {
	const streams, calls, all = 3, 2, 5
	wait := func(*holderLink) { time.Sleep(5 * time.Minute) }
	cancel := func(l *holderLink) { l.cancel() }
	hangUp := func(l *holderLink) { _ = l.client.Close() }
	for name, tc := range map[string]struct {
		option    grpc.ServerOption
		md        []string
		pings     bool // the client pings every 10 s
		noStreams bool
		end       func(*holderLink)
		left      int64
	}{
		"the client cancels its streams":   {end: cancel, left: calls},
		"the client closes its connection": {end: hangUp, left: calls},
		"a proxy cancels its streams":      {md: []string{hangup.Relayed, "true"}, end: cancel, left: all},
		"a proxy closes its connection":    {md: []string{hangup.Relayed, "true"}, end: hangUp, left: all},
		"the member cuts its connections":  {end: func(l *holderLink) { l.conns.Cut() }, left: all},
		// This is how expired and revoked certificates end a connection.
		"the socket is closed below gRPC": {end: func(l *holderLink) { _ = l.socket.Close() }, left: all},
		"the member makes room":           {end: func(l *holderLink) { wait(l); l.table.MakeRoom() }, left: all},
		"the member stops":                {end: func(l *holderLink) { l.EndWaits(); l.server.GracefulStop() }, left: all},
		"the client obeys a GOAWAY":       {noStreams: true, end: func(l *holderLink) { l.server.GracefulStop() }, left: calls},
		"the required leader is lost": {
			md: []string{protocol.RequireLeader, "true"}, end: func(l *holderLink) { l.leader.Store(0); wait(l) }, left: all,
		},
		"a ping gets no answer": {
			option: grpc.KeepaliveParams(keepalive.ServerParameters{Time: time.Second, Timeout: time.Second}),
			end:    func(l *holderLink) { close(l.silent); wait(l) }, left: all,
		},
		"the client pings too often": {
			option: grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Hour}),
			pings:  true, noStreams: true, end: wait, left: calls,
		},
		"the connection is idle": {
			option:    grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: time.Minute}),
			noStreams: true, end: wait, left: calls,
		},
		"the connection is too old": {
			option: grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: time.Minute, MaxConnectionAgeGrace: time.Second}),
			end:    wait, left: all,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := linkHolder(t, tc.option, tc.pings)
				ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(t.Context(), tc.md...))
				defer cancel()
				l.cancel = cancel
				must.Get(services.NewLockClient(l.client).Lock(ctx, &lockpb.LockRequest{Name: []byte("l/lock"), Ttl: 3600}))(t)
				must.Get(services.NewElectionClient(l.client).Campaign(ctx, &electionpb.CampaignRequest{Name: []byte("l/election"), Ttl: 3600}))(t)
				lease := must.Get(services.NewLeaseClient(l.client).LeaseGrant(ctx, &rpcpb.LeaseGrantRequest{TTL: 3600}))(t)
				for _, r := range [streams]*coorddpb.HoldRequest{
					{Name: []byte("l/session"), Ttl: 3600}, {Name: []byte("l/own"), Lease: lease.ID}, {Name: []byte("l/own"), Ttl: 3600}, // the last one waits
				} {
					if !tc.noStreams {
						must.Get(must.Get(services.NewLocksClient(l.client).Hold(ctx, r))(t).Recv())(t)
					}
				}
				tc.end(l)
				time.Sleep(2 * time.Second)
				r := must.Get(l.KV.Range(t.Context(), &rpcpb.RangeRequest{Key: []byte("l/"), RangeEnd: []byte("l0"), KeysOnly: true}))(t)
				if r.Count != tc.left {
					t.Errorf("the keys %v are left, want %d", r.Kvs, tc.left)
				}
			})
		})
	}
}

// linkHolder returns a member and a client of it. option may be nil.
func linkHolder(t *testing.T, option grpc.ServerOption, pings bool) *holderLink {
	var network transport.MemoryNetwork
	l := &holderLink{
		Listener: must.Get(network.Listen("member:1"))(t), served: serve(t, choosesIDs),
		table: NewConnTable(100, 1000, zap.NewNop()), silent: make(chan struct{}),
	}
	l.conns = l.TrackConnections(insecure.NewCredentials())
	options := []grpc.ServerOption{grpc.Creds(l.conns)}
	if option != nil {
		options = append(options, option)
	}
	l.server = l.NewServer(options...)
	go func() { _ = l.server.Serve(l) }()
	dial := []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := network.Dial(ctx, address)
			return deafConn{conn, l.silent}, err
		}),
	}
	if pings {
		dial = append(dial, grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, PermitWithoutStream: true}))
	}
	l.client = must.Get(grpc.NewClient("passthrough:///member:1", dial...))(t)
	t.Cleanup(func() {
		_ = l.client.Close() // fails if the test has closed it
		l.server.Stop()
		l.Services.Close()
	})
	return l
}

// unanswered are leases whose leader stops answering after the first question.
type unanswered struct {
	*testMember
	asked bool
}

func (u *unanswered) LeaseTimeToLive(context.Context, *rpcpb.LeaseTimeToLiveRequest) (*rpcpb.LeaseTimeToLiveResponse, error) {
	if u.asked {
		return nil, errs.ErrNoLeader
	}
	u.asked = true
	return &rpcpb.LeaseTimeToLiveResponse{TTL: 5, GrantedTTL: 5}, nil
}

// A member that hears nothing about a lease reports a loss. It releases the lock, unless a proxy is to do that.
func TestReleaseAfterGuessedLoss(t *testing.T) {
	for left, md := range [][]string{nil, {hangup.Relayed, "true"}} {
		synctest.Test(t, func(t *testing.T) {
			m := serve(t, func(c *Config) { c.Leases = &unanswered{testMember: c.Node.(*testMember)} })
			defer m.Services.Close()
			must.Get(m.LeaseGrant(t.Context(), &rpcpb.LeaseGrantRequest{ID: 1, TTL: 5}))(t)
			s := must.Get(services.NewLocksClient(m.conn).Hold(with(t, md...), &coorddpb.HoldRequest{Name: []byte("l"), Lease: 1}))(t)
			for must.Get(s.Recv())(t).State != coorddpb.HoldState_HOLD_LOST {
			}
			if _, err := s.Recv(); !errors.Is(err, io.EOF) {
				t.Errorf("with the metadata %v, the stream has ended with %v", md, err)
			}
			waitForKeys(t, m, "l/", int64(left))
		})
	}
}
