package peer

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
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

// couldNotConnect reports whether the link's latest try to connect has failed. err is the error of a call on l, and
// sent reports whether that call had a connection.
//
// gRPC fails the calls that wait for a connection before it leaves the state Connecting. In that state, only
// Unavailable from a call without a connection shows that the try has failed. After any other error, the try may
// still succeed, and other calls may be waiting for it.
func (l *link) couldNotConnect(err error, sent bool) bool {
	state := l.GetState()
	if state == connectivity.Connecting {
		return !sent && status.Code(err) == codes.Unavailable
	}
	return state == connectivity.TransientFailure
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
