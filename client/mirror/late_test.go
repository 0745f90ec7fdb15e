package mirror_test

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/mirror"
	"github.com/coordd/coordd/internal/test/must"
)

// holding is a connection that answers the first attempt of each transaction with an error, and
// delivers the transaction when the test calls deliver.
type holding struct {
	grpc.ClientConnInterface
	mu   sync.Mutex
	seen map[string]bool
	held []*rpcpb.TxnRequest
}

func (h *holding) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	req, ok := args.(*rpcpb.TxnRequest)
	if !ok {
		return h.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
	}
	h.mu.Lock()
	text := req.String()
	first := !h.seen[text]
	if first {
		h.seen[text] = true
		h.held = append(h.held, req)
	}
	h.mu.Unlock()
	if first {
		return status.Error(codes.Unavailable, "the request is late")
	}
	return h.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
}

// deliver delivers all held transactions in their order.
func (h *holding) deliver(ctx context.Context) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, req := range h.held {
		if err := h.ClientConnInterface.Invoke(ctx, services.KV_Txn_FullMethodName, req, new(rpcpb.TxnResponse)); err != nil {
			return err
		}
	}
	return nil
}

// A transaction that a retry has overtaken does not change the copy when it arrives: not while the
// mirror follows, not after it has compared again, and not after its end.
func TestLateRequests(t *testing.T) {
	for _, key := range []string{"", "note"} {
		t.Run(fmt.Sprintf("progress %q", key), func(t *testing.T) {
			p := newPair(t)
			conn := &holding{ClientConnInterface: p.to.Conn(), seen: map[string]bool{}}
			to, err := client.NewFromConn(conn)
			must.OK(t, err)
			defer to.Close() // always returns nil
			m := mirror.New(p.from.Client(), to, mirror.Keys("s/"), mirror.Progress(key))
			check := func(when string) {
				t.Helper()
				for range 2 { // the second time, the first may have made a condition true again
					must.OK(t, conn.deliver(p.ctx))
				}
				if got, want := p.read(t, p.to, "s/"), p.read(t, p.from, "s/"); !maps.Equal(got, want) {
					t.Errorf("%s: late requests changed the copy to %v, want %v", when, got, want)
				}
			}
			p.put(t, p.from, "s/a=1", "s/b=1")
			for range 2 {
				ctx, cancel := context.WithCancel(p.ctx)
				ended := make(chan error, 1)
				go func() { ended <- m.Run(ctx) }()
				p.equal(t, "s/", "s/")
				p.put(t, p.from, "s/a=2", "s/c=1")
				p.equal(t, "s/", "s/")
				p.del(t, p.from, "s/", client.WithPrefix())
				p.equal(t, "s/", "s/")
				check("following")
				p.put(t, p.from, "s/d=1")
				p.equal(t, "s/", "s/")
				cancel()
				<-ended
				check("after the end")
			}
			if left := p.read(t, p.to, "\x00"); key == "" && len(left) > 1 {
				t.Errorf("left %v", left)
			}
		})
	}
}

// overtaken is a connection that calls a function before the first transaction.
type overtaken struct {
	grpc.ClientConnInterface
	once  sync.Once
	first func()
}

func (o *overtaken) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if method == services.KV_Txn_FullMethodName {
		o.once.Do(o.first)
	}
	return o.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
}

// A late request of an earlier run arrives while the next run takes over the progress record. The
// next run continues.
func TestLateRequestDuringStart(t *testing.T) {
	p := newPair(t)
	p.put(t, p.from, "s/a=1")
	p.run(t, mirror.New(p.from.Client(), p.to.Client(), mirror.Keys("s/"), mirror.Progress("note")), "s/", "s/")
	to, err := client.NewFromConn(&overtaken{ClientConnInterface: p.to.Conn(), first: func() {
		p.put(t, p.to, "note="+p.read(t, p.to, "note")[""])
	}})
	must.OK(t, err)
	defer to.Close() // always returns nil
	p.put(t, p.from, "s/a=2")
	p.run(t, mirror.New(p.from.Client(), to, mirror.Keys("s/"), mirror.Progress("note")), "s/", "s/")
}
