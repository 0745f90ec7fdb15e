package peer

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/test/testport"
)

// slowConn is a connection whose first bytes arrive after the call that opened it has ended.
type slowConn struct {
	net.Conn
	ended chan struct{}
}

func (c slowConn) Read(b []byte) (int, error) {
	<-c.ended
	return c.Conn.Read(b)
}

// Calls that are shorter than opening a connection succeed in the end, because they share it.
func TestQuestionsShareSlowConnection(t *testing.T) {
	ln, err := net.Listen("tcp", testport.Address(t))
	if err != nil {
		t.Fatal(err)
	}
	l := NewStartupServer(func(context.Context, *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
		return &peerpb.FoundResponse{Member: &peerpb.FoundingMember{Id: 5}}, nil
	})
	l.Serve(ln)
	var mu sync.Mutex
	ended := make(chan struct{}) // closed when the current call has ended
	d := Dialing{Dialer: func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		mu.Lock()
		defer mu.Unlock()
		return slowConn{c, ended}, err
	}}
	var q Questions
	// Each deadline is longer than the one before, so that a busy machine answers in time at last.
	for limit := 50 * time.Millisecond; ; limit *= 2 {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		r, err := q.Found(ctx, "http://"+ln.Addr().String(), &peerpb.FoundRequest{}, d)
		cancel()
		mu.Lock()
		close(ended)
		ended = make(chan struct{})
		mu.Unlock()
		if err == nil && r.Member.GetId() == 5 {
			break
		}
		if limit > 30*time.Second {
			t.Fatalf("no call has succeeded: %v", err)
		}
	}
	q.Close()
	if len(q.left) > 0 || q.leave("", nil) {
		t.Error("connections are left after Close")
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}
