// Package testconn provides a connection that loses replies, delivers requests late and breaks
// streams, for random tests of clients.
//
// Use it in the virtual time of testing/synctest, with a node of package testnode:
//
//	conn := testconn.New(t, node.Conn(), seed, testconn.Faults{Lost: 0.1, Late: 0.1, Delay: time.Minute})
//	c, err := client.NewFromConn(conn)
//	... // work with c
//	conn.Calm() // from here on there are no faults, and all late requests have arrived
//	... // check the result
package testconn

import (
	"context"
	"io"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Faults are the probabilities of each fault, and their bounds.
type Faults struct {
	// Lost is the probability that a server handles a request, but the caller gets an error.
	Lost float64
	// Late is the probability that the caller gets an error, and the request arrives afterwards.
	Late float64
	// Down is the probability that a request makes the connection fail for a while. Then nothing
	// arrives, and streams end when they are used.
	Down float64
	// Delay is the longest time after which a late request arrives or the connection works again.
	Delay time.Duration
	// Broken is the probability with which each message that a stream receives is lost, and ends
	// the stream.
	Broken float64
}

// Conn is a connection with faults. Any number of goroutines may use it.
type Conn struct {
	conn grpc.ClientConnInterface
	late sync.WaitGroup // requests that have not arrived

	mu     sync.Mutex // guards the fields below
	faults Faults
	random *rand.Rand
	up     time.Time // when the connection works again
}

// New returns a connection that sends its calls through conn. At the end of the test, it waits until
// all late requests have arrived.
func New(t testing.TB, conn grpc.ClientConnInterface, seed uint64, faults Faults) *Conn {
	c := &Conn{conn: conn, faults: faults, random: rand.New(rand.NewPCG(seed, 0))}
	t.Cleanup(c.Calm)
	return c
}

// Calm ends the faults, and waits until all late requests have arrived.
func (c *Conn) Calm() {
	c.mu.Lock()
	c.faults = Faults{}
	c.up = time.Time{}
	c.mu.Unlock()
	c.late.Wait()
}

// Cut makes the connection fail until Calm, as if the process or its network had died.
func (c *Conn) Cut() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.up = time.Now().Add(math.MaxInt64)
}

// Invoke sends a request, or has a fault.
func (c *Conn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if err := c.fail(true); err != nil {
		return err
	}
	if c.delay(ctx, method, args, reply) {
		return status.Error(codes.Unavailable, "testconn: the request is late")
	}
	err := c.conn.Invoke(ctx, method, args, reply, opts...)
	if c.happens(func(f Faults) float64 { return f.Lost }) {
		return status.Error(codes.Unavailable, "testconn: the reply was lost")
	}
	return err
}

// fail returns an error if the connection is down. A new request can make it fail.
func (c *Conn) fail(request bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if request && c.random.Float64() < c.faults.Down && !time.Now().Before(c.up) {
		c.up = time.Now().Add(c.upToDelay())
	}
	if time.Now().Before(c.up) {
		return status.Error(codes.Unavailable, "testconn: the connection is down")
	}
	return nil
}

// upToDelay returns a random time. The caller holds the mutex.
func (c *Conn) upToDelay() time.Duration {
	return time.Duration(c.random.Int64N(int64(c.faults.Delay) + 1))
}

// delay reports whether it has scheduled a request for later.
func (c *Conn) delay(ctx context.Context, method string, args, reply any) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.random.Float64() >= c.faults.Late {
		return false
	}
	// The server does not notice that the caller has gone.
	md, _ := metadata.FromOutgoingContext(ctx)
	ctx = metadata.NewOutgoingContext(context.Background(), md)
	request, response := proto.Clone(args.(proto.Message)), reply.(proto.Message).ProtoReflect().New().Interface()
	wait := c.upToDelay()
	c.late.Go(func() {
		time.Sleep(wait)
		_ = c.conn.Invoke(ctx, method, request, response) // nobody waits for the response
	})
	return true
}

// happens reports whether the next event has the fault with a probability.
func (c *Conn) happens(probability func(Faults) float64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.random.Float64() < probability(c.faults)
}

// NewStream opens a stream that can break.
func (c *Conn) NewStream(
	ctx context.Context,
	desc *grpc.StreamDesc,
	method string,
	opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if err := c.fail(true); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	s, err := c.conn.NewStream(ctx, desc, method, opts...)
	if err != nil {
		cancel()
		return nil, err
	}
	return &stream{ClientStream: s, c: c, cancel: cancel}, nil
}

// stream is a stream that can break.
type stream struct {
	grpc.ClientStream
	c      *Conn
	cancel context.CancelFunc
}

// SendMsg sends a message, unless the connection is down.
func (s *stream) SendMsg(m any) error {
	if s.c.fail(false) != nil {
		s.cancel()
		return io.EOF // RecvMsg returns the error
	}
	return s.ClientStream.SendMsg(m)
}

// RecvMsg receives a message, or ends the stream with an error.
func (s *stream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if down := s.c.fail(false); down != nil {
		err = down
	}
	if err == nil && s.c.happens(func(f Faults) float64 { return f.Broken }) {
		err = status.Error(codes.Unavailable, "testconn: the stream broke")
	}
	if err != nil {
		s.cancel()
	}
	return err
}
