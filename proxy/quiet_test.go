package proxy_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/protocol"
)

// In a cluster without writes, a new watch needs only one progress request, although earlier ones had no answer.
func TestProgressAfterIgnoredRequests(t *testing.T) {
	for _, server := range []string{"member", "proxy"} {
		t.Run(server, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				conn := newLockClient(t)
				c := conn.node.Client()
				if server == "proxy" {
					c = must.Get(client.NewFromConn(conn))(t)
					defer c.Close()
				}
				watch := func(key string, from int64) *client.Watcher {
					w := c.Watch(t.Context(), key, client.WithRev(from), client.WithCreatedNotify())
					must.Get(w.Next(t.Context()))(t)
					time.Sleep(time.Second)
					return w
				}
				watch("open", 0)
				future := watch("future", 1000)
				for range 100 {
					future.RequestProgress()
				}
				future.Close()
				time.Sleep(time.Second)
				w := watch("new", 1)
				w.RequestProgress()
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if r, err := w.Next(ctx); err != nil || !r.IsProgress() {
					t.Errorf("got %+v, %v", r, err)
				}
			})
		})
	}
}

// The header of a watch stream tells the Go client to ask for a sign of life without a progress request.
func TestWatchHeaderHasCostlyProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := must.Get(services.NewWatchClient(newLockClient(t)).Watch(t.Context()))(t)
		create := &rpcpb.WatchCreateRequest{Key: []byte("k")}
		must.OK(t, s.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: create}}))
		must.Get(s.Recv())(t)
		if header := must.Get(s.Header())(t); len(header[protocol.CostlyProgress]) == 0 {
			t.Errorf("the header %v lacks %s", header, protocol.CostlyProgress)
		}
	})
}
