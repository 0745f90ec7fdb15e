package rpc

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/codec"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/headers"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/protocol"
	"github.com/coordd/coordd/server/health"
)

// cutNode is a member whose contact a test sets. It answers all calls that reach it.
type cutNode struct {
	Node
	contact atomic.Int32
	changes health.Changes
}

func (n *cutNode) FollowHealth() (health.State, <-chan struct{}) { return n.changes.Follow() }

func (n *cutNode) Health() health.State {
	c := health.Contact(n.contact.Load())
	return health.State{Contact: c, NoLeader: c != health.InTouch}
}

func (n *cutNode) set(c health.Contact) {
	synctest.Wait()
	n.contact.Store(int32(c))
	n.FollowHealth() // as the monitor does at each tick
	synctest.Wait()
}

// unnamedCodec leaves the content type as etcd's client sends it.
type unnamedCodec struct{ encoding.CodecV2 }

func (unnamedCodec) Name() string { return "" }

var plainType = grpc.ForceCodecV2(unnamedCodec{codec.New()})

const cutCalls = 8 // open calls of one client

func withCutNode(t *testing.T, test func(t *testing.T, n *cutNode, conn *grpc.ClientConn)) {
	synctest.Test(t, func(t *testing.T) {
		n := new(cutNode)
		n.changes.State = n.Health
		s := serve(t, func(c *Config) { n.Node, c.Node = c.Node, n })
		defer s.Close()
		s.handlers.limits.calls = cutCalls
		test(t, n, s.conn)
	})
}

func putOver(ctx context.Context, conn *grpc.ClientConn) error {
	_, err := services.NewKVClient(conn).Put(ctx, &rpcpb.PutRequest{Key: []byte("k")}, plainType)
	return err
}

func wantText(t *testing.T, err error, want string) {
	t.Helper()
	if s := status.Convert(err); s.Message() != want || err != nil && s.Code() != codes.Unavailable {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestCutOffRefusesByCaller(t *testing.T) {
	withCutNode(t, func(t *testing.T, n *cutNode, conn *grpc.ClientConn) {
		etcd, other := with(t, protocol.APIVersion, "3.7"), with(t)
		get := func(serializable bool) error {
			_, err := services.NewKVClient(conn).Range(etcd, &rpcpb.RangeRequest{Key: []byte("k"), Serializable: serializable}, plainType)
			return err
		}
		n.set(health.Adrift)
		_, err := services.NewAuthClient(conn).Authenticate(etcd, &rpcpb.AuthenticateRequest{}, plainType)
		wantText(t, err, errs.NotSent)

		n.set(health.CutOff)
		begin, revision := time.Now(), n.Revision()
		for range 100 {
			wantText(t, putOver(etcd, conn), errs.NotSent)
		}
		if took := time.Since(begin); took != 6*time.Second || n.Revision() != revision {
			t.Errorf("the attempts took %v, and made %d revisions", took, n.Revision()-revision)
		}
		wantText(t, get(false), errs.NotReady+health.CutOff.Reason())
		wantText(t, get(true), "")
		_, err = services.NewKVClient(conn).Txn(etcd, &rpcpb.TxnRequest{}, plainType)
		wantText(t, err, errs.NotSent)
		wantText(t, putOver(with(t, protocol.RequireLeader, "true"), conn), errs.ErrNoLeader.Error())
		wantText(t, putOver(other, conn), "")

		n.set(health.LeftOut)
		for _, stays := range []bool{false, true} { // the second connection is new
			wantText(t, putOver(other, conn), errs.NotReady+health.LeftOut.Reason())
			if synctest.Wait(); (conn.GetState() == connectivity.Ready) != stays {
				t.Errorf("the connection is %v", conn.GetState())
			}
		}
		wantText(t, get(true), "")
	})
}

// behindNode is a member that cannot confirm that it is current.
type behindNode struct{ Node }

func (n behindNode) MemberList(ctx context.Context, linearizable bool) ([]*rpcpb.Member, error) {
	if linearizable {
		return nil, errs.ErrTimeout
	}
	return n.Node.MemberList(ctx, false)
}

func TestSnapshotIsCurrentOnRequest(t *testing.T) {
	s := serve(t, func(c *Config) { c.Node = behindNode{c.Node} })
	for required, want := range map[string]string{"true": errs.ErrTimeout.Error(), "false": ""} {
		ctx := with(t, headers.RequireCurrent, required)
		stream, err := services.NewMaintenanceClient(s.conn).Snapshot(ctx, &rpcpb.SnapshotRequest{}, plainType)
		if err == nil {
			_, err = stream.Recv()
		}
		wantText(t, err, want)
	}
}

// Calls wait within the limit of their client. Then they are served or refused.
func TestAdriftHoldsCalls(t *testing.T) {
	for next, want := range map[health.Contact]string{health.InTouch: "", health.Adrift: "", health.CutOff: errs.NotSent} {
		withCutNode(t, func(t *testing.T, n *cutNode, conn *grpc.ClientConn) {
			n.set(health.Adrift)
			ctx, results := with(t, protocol.APIVersion, "3.7"), make(chan error, cutCalls+1)
			for range cutCalls + 1 {
				go func() { results <- putOver(ctx, conn) }()
			}
			if err := <-results; status.Code(err) != codes.ResourceExhausted {
				t.Errorf("beyond the limit: %v", err)
			}
			n.set(next)
			for range cutCalls {
				wantText(t, <-results, want)
			}
		})
	}
}

func TestCutOffEndsStreams(t *testing.T) {
	const renew, watch = services.Lease_LeaseKeepAlive_FullMethodName, services.Watch_Watch_FullMethodName
	for _, tc := range []struct {
		method string
		md     []string
		from   health.Contact
		want   string
	}{
		{renew, []string{protocol.APIVersion, "3.7"}, health.Adrift, errs.NotReady + health.Adrift.Reason()},
		{renew, []string{protocol.APIVersion, "3.7", protocol.RequireLeader, "true"}, health.Adrift, errs.NotReady + health.Adrift.Reason()},
		{renew, nil, health.LeftOut, errs.NotReady + health.LeftOut.Reason()},
		{renew, []string{protocol.RequireLeader, "true"}, health.CutOff, errs.ErrNoLeader.Error()},
		{watch, []string{protocol.RequireLeader, "true"}, health.CutOff, errs.ErrNoLeader.Error()},
		{watch, []string{protocol.APIVersion, "3.7"}, health.LeftOut + 1, ""},
	} {
		withCutNode(t, func(t *testing.T, n *cutNode, conn *grpc.ClientConn) {
			ctx, ended := with(t, tc.md...), make(chan error, 1)
			run := func() error {
				s, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, tc.method, plainType)
				if err != nil {
					return err
				}
				return s.RecvMsg(new(rpcpb.WatchResponse))
			}
			go func() { ended <- run() }()
			for c := range min(tc.from, health.LeftOut) + 1 {
				if n.set(c); (len(ended) > 0) != (c == tc.from) {
					t.Fatalf("%+v: %d streams have ended at contact %d", tc, len(ended), c)
				}
			}
			if tc.want != "" {
				wantText(t, <-ended, tc.want)
				wantText(t, run(), tc.want)
			}
		})
	}
}

// A read of etcd's client outlasts a lost quorum if its deadline does.
func TestRefusedReadsLastUntilTheirDeadline(t *testing.T) {
	for _, limit := range []time.Duration{5 * time.Second, 20 * time.Second, 3 * time.Minute} {
		withCutNode(t, func(t *testing.T, n *cutNode, conn *grpc.ClientConn) {
			n.set(health.CutOff)
			ctx, cancel := context.WithTimeout(context.WithoutCancel(with(t, protocol.APIVersion, "3.7")), limit)
			defer cancel()
			begin := time.Now()
			for attempt := range 100 {
				_, _ = services.NewKVClient(conn).Range(ctx, &rpcpb.RangeRequest{Key: []byte("k")}, plainType)
				if attempt == 0 && time.Since(begin) > limit/20 {
					t.Errorf("the first refusal took %v of %v", time.Since(begin), limit)
				}
				time.Sleep(25 * time.Millisecond)
			}
			if took := time.Since(begin); took < limit*95/100 {
				t.Errorf("the attempts took %v of %v", took, limit)
			}
		})
	}
}

// While others serve, the next attempt succeeds, so a read without a deadline has no reason to wait.
func TestLeftOutMemberRefusesReadsSoon(t *testing.T) {
	withCutNode(t, func(t *testing.T, n *cutNode, conn *grpc.ClientConn) {
		n.set(health.CutOff)
		time.AfterFunc(time.Second, func() { n.set(health.LeftOut) })
		for _, want := range []time.Duration{time.Second, 60 * time.Millisecond} {
			ctx, begin := context.WithoutCancel(with(t, protocol.APIVersion, "3.7")), time.Now()
			_, err := services.NewKVClient(conn).Range(ctx, &rpcpb.RangeRequest{Key: []byte("k")}, plainType)
			if took := time.Since(begin); err == nil || took != want {
				t.Errorf("got %v after %v, want a refusal after %v", err, took, want)
			}
		}
	})
}
