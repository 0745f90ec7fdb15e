package proxy_test

import (
	"context"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// Each kind of call accepts a token after the scheme Bearer, at a member and through a proxy.
func TestBearerInToken(t *testing.T) {
	n := testnode.Start(t)
	ctx := testnode.Context(t)
	auth := services.NewAuthClient(n.Conn())
	must.Get(auth.UserAdd(ctx, &rpcpb.AuthUserAddRequest{Name: "root", Password: "pw"}))(t)
	must.Get(auth.UserGrantRole(ctx, &rpcpb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))(t)
	must.Get(auth.AuthEnable(ctx, new(rpcpb.AuthEnableRequest)))(t)
	token := must.Get(auth.Authenticate(ctx, &rpcpb.AuthenticateRequest{Name: "root", Password: "pw"}))(t).Token

	routes := map[string][]grpc.DialOption{"member": {grpc.WithContextDialer(n.Dialer())}, "proxy": nil}
	for name, options := range routes {
		options = append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))
		conn := must.Get(grpc.NewClient("passthrough:///"+serve(t, []*embed.Node{n}, nil), options...))(t)
		defer conn.Close()
		with := func(value string) context.Context { return metadata.AppendToOutgoingContext(ctx, "token", value) }
		bearer := with("Bearer " + token)
		key := []byte(name)

		kv := services.NewKVClient(conn)
		must.Get(kv.Put(bearer, &rpcpb.PutRequest{Key: key}))(t)
		_, err := kv.Range(with("Bearer x"), &rpcpb.RangeRequest{Key: key})
		if status.Code(err) != codes.Unauthenticated {
			t.Errorf("%s: a wrong token gets %v", name, err)
		}

		watch := must.Get(services.NewWatchClient(conn).Watch(bearer))(t)
		create := &rpcpb.WatchRequest_CreateRequest{CreateRequest: &rpcpb.WatchCreateRequest{Key: key}}
		must.OK(t, watch.Send(&rpcpb.WatchRequest{RequestUnion: create}))
		if r := must.Get(watch.Recv())(t); !r.Created || r.Canceled {
			t.Errorf("%s: the watch gets %v", name, r)
		}

		leases := services.NewLeaseClient(conn)
		lease := must.Get(leases.LeaseGrant(bearer, &rpcpb.LeaseGrantRequest{TTL: 600}))(t).ID
		renewals := must.Get(leases.LeaseKeepAlive(bearer))(t)
		must.OK(t, renewals.Send(&rpcpb.LeaseKeepAliveRequest{ID: lease}))
		if r := must.Get(renewals.Recv())(t); r.TTL <= 0 {
			t.Errorf("%s: the renewal gets %v", name, r)
		}

		locks := services.NewLockClient(conn)
		held := must.Get(locks.Lock(bearer, &lockpb.LockRequest{Name: key, Lease: lease}))(t)
		must.Get(locks.Unlock(bearer, &lockpb.UnlockRequest{Key: held.Key}))(t)
		hold := must.Get(services.NewLocksClient(conn).Hold(bearer, &coorddpb.HoldRequest{Name: key, Lease: lease}))(t)
		must.Get(hold.Recv())(t)
	}
}
