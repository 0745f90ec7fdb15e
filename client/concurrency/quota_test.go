package concurrency_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testnode"
)

// losing calls lose in place of the reply to the first transaction.
type losing struct {
	grpc.ClientConnInterface
	lose func()
	lost atomic.Bool
}

func (l *losing) Invoke(ctx context.Context, method string, req, reply any, opts ...grpc.CallOption) error {
	err := l.ClientConnInterface.Invoke(ctx, method, req, reply, opts...)
	if strings.HasSuffix(method, "/Txn") && !l.lost.Swap(true) {
		l.lose()
		return status.Error(codes.Canceled, "the reply is lost")
	}
	return err
}

// The owner key takes the last room, so the attempt key cannot be written.
func TestFailedLockInAFullPrefixIsReleased(t *testing.T) {
	node, ctx := testnode.Start(t), testnode.Context(t)
	testnode.AwaitLeaseLevel(t, node.Client())
	_, err := node.Client().SetQuota(ctx, "locks/", client.QuotaLimits{Keys: 1})
	must.OK(t, err)
	locking, giveUp := context.WithCancel(ctx)
	c, err := client.NewFromConn(&losing{ClientConnInterface: node.Conn(), lose: giveUp})
	must.OK(t, err)
	defer c.Close()
	s, err := concurrency.NewSession(ctx, c)
	must.OK(t, err)
	defer s.Close()
	m := concurrency.NewMutex(s, "locks/m")
	if m.Lock(locking) == nil {
		t.Fatal("the lock was acquired without a reply")
	}
	// The prefix is empty only for a moment: the session writes the attempt key as soon as there is room.
	testbed.Until(t, "the attempt key has replaced the owner key", func() bool {
		r, err := node.Client().Get(ctx, "locks/", client.WithPrefix())
		return err == nil && len(r.Kvs) == 1 && string(r.Kvs[0].Key) != m.Key()
	})
}
