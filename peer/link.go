package peer

import (
	"context"
	"net"
	"sync"

	"google.golang.org/grpc"
)

// link is a gRPC connection to another member. Its Close does not wait for a member that reads
// nothing. gRPC alone ends a write to such a member after 5 s, on a goroutine that ClientConn.Close
// does not wait for.
type link struct {
	*grpc.ClientConn
	route
	d     Dialing
	users sync.WaitGroup // the calls and transfers in progress
	// calls ends when unary calls no longer wait for their answers.
	calls    context.Context
	endCalls context.CancelFunc

	mu     sync.Mutex // guards the fields below
	conn   net.Conn   // the latest network connection; nil before the first
	closed bool
}

// newLink returns a link on a route, which connects when it is first used.
func newLink(d Dialing, to route) (*link, error) {
	l := &link{d: d, route: to}
	l.calls, l.endCalls = context.WithCancel(context.Background())
	d.Dialer = l.dial
	conn, err := d.connect(to.url)
	l.ClientConn = conn
	return l, err
}

// dial opens a network connection and closes the one before. gRPC dials again only when that one
// has failed.
func (l *link) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := l.d.dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		_ = conn.Close() // nothing was written
		return nil, net.ErrClosed
	}
	if l.conn != nil {
		_ = l.conn.Close() // it has failed
	}
	l.conn = conn
	return conn, nil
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

// Close closes the network connection, then gRPC's side of it.
func (l *link) Close() error {
	l.mu.Lock()
	l.closed = true
	if l.conn != nil {
		_ = l.conn.Close() // what was not sent is lost either way
	}
	l.mu.Unlock()
	return l.ClientConn.Close()
}
