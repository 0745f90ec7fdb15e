package hangup

import (
	"context"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// socket is a connection whose reads and writes have fixed errors.
type socket struct {
	net.Conn
	read, write error
	blocked     chan struct{} // if not nil, a write returns only after Close
}

func (s socket) Read([]byte) (int, error) { return 0, s.read }

func (s socket) Write(p []byte) (int, error) {
	if s.blocked != nil {
		<-s.blocked
	}
	return len(p), s.write
}

func (s socket) Close() error {
	if s.blocked != nil {
		close(s.blocked)
	}
	return nil
}

func failed(errno syscall.Errno) error {
	return &net.OpError{Op: "read", Err: os.NewSyscallError("read", errno)}
}

const (
	goAway = "\x00\x00\x08\x07\x00\x00\x00\x00\x00" + "\x7f\xff\xff\xff\x00\x00\x00\x00"
	// data is a DATA frame whose payload looks like a GOAWAY frame.
	data = "\x00\x00\x11\x00\x00\x00\x00\x00\x01" + goAway
	ack  = "\x00\x00\x00\x04\x01\x00\x00\x00\x00"
)

func TestWhoHasEnded(t *testing.T) {
	for name, tc := range map[string]struct {
		socket   socket
		written  string
		byClient bool
	}{
		"the client closes":              {socket{read: io.EOF}, ack + data + ack, true},
		"it ends within a record of TLS": {socket{read: io.ErrUnexpectedEOF}, "", true},
		"it ends with unread data":       {socket{read: failed(syscall.ECONNRESET)}, "", true},
		"a write notices its end first":  {socket{read: io.EOF, write: failed(syscall.EPIPE)}, ack, true},
		"the server closes":              {socket{}, "", false},
		"a lower layer closes":           {socket{read: net.ErrClosed}, "", false},
		"TCP times out":                  {socket{read: failed(syscall.ETIMEDOUT)}, "", false},
		"a write takes the timeout":      {socket{read: io.EOF, write: failed(syscall.ETIMEDOUT)}, ack, false},
		"the client closes after GOAWAY": {socket{read: io.EOF}, ack + data + goAway + ack, false},
	} {
		for piece := 1; piece <= max(1, len(tc.written)); piece++ {
			c := Watch(tc.socket)
			for rest := tc.written; rest != ""; rest = rest[min(piece, len(rest)):] {
				_, _ = c.Write([]byte(rest[:min(piece, len(rest))]))
			}
			_, _ = c.Read(nil)
			if c.Alive().Err() != nil {
				t.Fatalf("%s: the connection has ended before Close", name)
			}
			if _ = c.Close(); c.Alive().Err() == nil || ByClient(c.Alive()) != tc.byClient {
				t.Errorf("%s, in pieces of %d bytes: the cause is %v", name, piece, context.Cause(c.Alive()))
			}
		}
	}
}

// The reader sees an end while a blocked write is about to return the timeout that has caused it.
func TestCloseWaitsForTheWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Watch(socket{read: io.EOF, write: failed(syscall.ETIMEDOUT), blocked: make(chan struct{})})
		go func() { _, _ = c.Write([]byte(ack)) }()
		synctest.Wait()
		_, _ = c.Read(nil)
		if _ = c.Close(); ByClient(c.Alive()) {
			t.Error("a timeout counts as the client's end")
		}
	})
}

// gRPC cancels a stream whose message has failed, and closes the broken connection only later.
func TestSettleWaitsForTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Watch(socket{})
		call, cancel := context.WithCancel(t.Context())
		cancel()
		byClient := make(chan bool, 1)
		go func() {
			Settle(call, c.Alive(), status.Error(codes.Unavailable, "transport is closing"))
			byClient <- CallByClient(call, c.Alive())
		}()
		synctest.Wait()
		if _ = c.Close(); <-byClient {
			t.Error("the call counts as ended by its client")
		}
	})
}
