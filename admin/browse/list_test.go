package browse

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// countingStream counts the events that a watch stream receives.
type countingStream struct {
	grpc.ClientStream
	events     *atomic.Int64
	ignoreTail bool // as etcd does
}

func (s countingStream) SendMsg(m any) error {
	if r, ok := m.(*rpcpb.WatchRequest); ok && s.ignoreTail && r.GetCreateRequest() != nil {
		r.GetCreateRequest().Tail = 0
	}
	return s.ClientStream.SendMsg(m)
}

func (s countingStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if r, ok := m.(*rpcpb.WatchResponse); ok {
		s.events.Add(int64(len(r.Events)))
	}
	return err
}

// A page that begins within a large deletion receives few of its events. It is the same if the server sends all.
func TestPageOfLargeRevision(t *testing.T) {
	const keys, limit = 100, 3
	ctx, n := testnode.Context(t), testnode.Start(t)
	var puts []client.Op
	for i := range keys {
		puts = append(puts, client.OpPut(fmt.Sprintf("k/%02d", i), "old"))
	}
	must.Get(n.Client().Txn(ctx).Then(puts...).Commit())(t)
	must.Get(n.Client().Delete(ctx, "k/", client.WithPrefix()))(t)
	must.Get(n.Client().Put(ctx, "k/00", "new"))(t)
	want := []version{{3, "k/98", "", "old"}, {3, "k/99", "", "old"}, {4, "k/00", "new", ""}}

	for _, ignoreTail := range []bool{false, true} {
		var events atomic.Int64
		intercept := func(
			ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			s, err := open(ctx, desc, cc, method, opts...)
			return countingStream{s, &events, ignoreTail}, err
		}
		c := must.Get(client.New([]string{"m0:2379"},
			client.WithDialer(func(ctx context.Context, _, address string) (net.Conn, error) { return n.Dialer()(ctx, address) }),
			client.WithGRPC(grpc.WithChainStreamInterceptor(intercept))))(t)
		defer c.Close()
		l, got := list(t, HistoryKeys{Client: c, Key: "k/", Prefix: true}, HistoryQuery{Limit: limit})
		if !slices.Equal(got, want) || !l.More {
			t.Errorf("ignoring the tail %t: got %v, more %t; want %v", ignoreTail, got, l.More, want)
		}
		if receivedAll := events.Load() >= keys; receivedAll != ignoreTail {
			t.Errorf("ignoring the tail %t: received %d events", ignoreTail, events.Load())
		}
	}
}
