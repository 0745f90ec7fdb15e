package peer

import (
	"context"
	"sync"
	"time"
)

// link is the gRPC connection for the calls to another member.
type link struct {
	*callConn
	route
	users sync.WaitGroup // the calls and transfers in progress
	// calls ends when unary calls no longer wait for their answers.
	calls    context.Context
	endCalls context.CancelFunc
}

// newLink returns a link on a route, which connects when it is first used. limit is for one try.
func newLink(d Dialing, to route, limit time.Duration) (*link, error) {
	l := &link{route: to}
	l.calls, l.endCalls = context.WithCancel(context.Background())
	conn, err := d.connect(context.Background(), to.url, limit)
	l.callConn = conn
	return l, err
}

// retire closes a link that gets no more users, when the last one is done or ctx ends. A direct
// link is retired because it seems to be dead, so its unary calls fail at once. Transfers continue,
// because that guess may be wrong.
func (l *link) retire(ctx context.Context) {
	if l.via == 0 {
		l.endCalls()
	}
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	l.users.Wait()
	_ = l.Close() // fails only if already closed
}
