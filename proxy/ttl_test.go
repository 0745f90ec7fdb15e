package proxy_test

import (
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// Watchers share the event of an expired key, but only those that ask get its mark.
func TestExpiredMark(t *testing.T) {
	testenv.SkipLong(t)
	ctx, address := testnode.Context(t), serve(t, []*embed.Node{testnode.Start(t)}, nil)
	c := connect(t, address)
	testnode.AwaitLeaseLevel(t, c)
	_, err := c.Put(ctx, "k", "v", client.WithTTL(time.Second))
	must.OK(t, err)
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must.OK(t, err)
	defer conn.Close()
	stream, err := services.NewWatchClient(conn).Watch(ctx)
	must.OK(t, err)
	for id := range int64(2) {
		must.OK(t, stream.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: &rpcpb.WatchCreateRequest{
			Key: []byte("k"), StartRevision: 1, WatchId: 1 + id, Expired: id == 1, Filters: []rpcpb.WatchCreateRequest_FilterType{rpcpb.WatchCreateRequest_NOPUT},
		}}}))
	}
	for seen := 0; seen < 2; {
		r, err := stream.Recv()
		must.OK(t, err)
		for _, e := range r.Events {
			if seen++; e.Expired != (r.WatchId == 2) {
				t.Errorf("watch %d: %v", r.WatchId, e)
			}
		}
	}
}
