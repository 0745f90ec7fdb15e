package testbed

import (
	"bytes"
	"context"
	"net"
	"sync"
	"testing"
	"time"
)

// inFlight is the number of reads that one direction of a connection holds. Then its sender waits.
const inFlight = 512

// Fault is what happens to the packets from one host to another. As with TCP, the bytes of a
// connection keep their order, and are lost only if the connection breaks.
type Fault struct {
	Delay    time.Duration // is added to the time that bytes take
	Pace     time.Duration // time that a connection needs for a kilobyte
	Stall    bool          // bytes, the ends of connections and dials wait until the fault ends
	DropDial bool          // only dials wait
	DialErr  error         // dials fail with this error
}

// Match selects directions between hosts.
type Match func(from, to string) bool

// Links adds faults to single directions between hosts in memory. The host of an address is the part
// before its port. Any goroutine may call the methods.
//
// Each direction of a connection has a goroutine that reads and one that delivers. So a writer does
// not sleep, which would stop the virtual clock if it held a mutex.
type Links struct {
	ctx context.Context // ends in the cleanup of the test
	wg  sync.WaitGroup

	mu     sync.Mutex // guards the fields below
	faults map[*Fault]Match
	healed chan struct{} // is closed and replaced when a fault ends
	relays map[*relay]bool
}

// relay is an open connection.
type relay struct {
	from, to string
	reset    context.CancelFunc
}

// NewLinks returns links without faults. Their connections break in the cleanup of the test.
func NewLinks(t testing.TB) *Links {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Links{
		ctx:    ctx,
		faults: map[*Fault]Match{},
		healed: make(chan struct{}),
		relays: map[*relay]bool{},
	}
	t.Cleanup(func() {
		cancel()
		l.wg.Wait()
	})
	return l
}

// Impair adds a fault to old and new connections, until heal is called. Faults may overlap.
func (l *Links) Impair(where Match, f Fault) (heal func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults[&f] = where
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.faults, &f)
		close(l.healed)
		l.healed = make(chan struct{})
	}
}

// Break breaks the connections that were dialed in the selected directions. Bytes in flight are lost.
func (l *Links) Break(where Match) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for r := range l.relays {
		if where(r.from, r.to) {
			r.reset()
		}
	}
}

// state returns the sum of the faults of a direction, and a channel that is closed when any fault ends.
func (l *Links) state(from, to string) (sum Fault, healed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for f, where := range l.faults {
		if where(from, to) {
			sum.Delay += f.Delay
			sum.Stall = sum.Stall || f.Stall
			sum.DropDial = sum.DropDial || f.DropDial
			sum.Pace += f.Pace
			if f.DialErr != nil {
				sum.DialErr = f.DialErr
			}
		}
	}
	return sum, l.healed
}

// await waits until a direction lets bytes or a dial pass.
func (l *Links) await(ctx context.Context, from, to string, dial bool) error {
	for ctx.Err() == nil {
		f, healed := l.state(from, to)
		if dial && f.DialErr != nil {
			return f.DialErr
		}
		if !f.Stall && !(dial && f.DropDial) {
			break
		}
		select {
		case <-healed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// pace waits for the time that n bytes need. The end of a fault shortens the wait.
func (l *Links) pace(ctx context.Context, from, to string, n int) {
	for begin := time.Now(); ctx.Err() == nil; {
		f, healed := l.state(from, to)
		left := f.Pace*time.Duration(n)/1000 - time.Since(begin)
		if left <= 0 {
			return
		}
		select {
		case <-time.After(left):
		case <-healed:
		case <-ctx.Done():
		}
	}
}

// Dialer returns a function with which a host opens connections through dial and these links.
func (l *Links) Dialer(from string, dial Dial) Dial {
	return func(ctx context.Context, address string) (net.Conn, error) {
		to, _, err := net.SplitHostPort(address)
		if err == nil {
			err = l.await(ctx, from, to, true)
		}
		if err == nil {
			err = l.await(ctx, to, from, false)
		}
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
		}
		far, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return l.connect(from, to, far), nil
	}
}

// connect returns a connection whose bytes are relayed to and from far.
func (l *Links) connect(from, to string, far net.Conn) net.Conn {
	own, near := net.Pipe()
	ctx, reset := context.WithCancel(l.ctx)
	r := &relay{from, to, reset}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.relays[r] = true
	l.wg.Go(func() { defer reset(); l.carry(ctx, from, to, near, far) })
	l.wg.Go(func() { defer reset(); l.carry(ctx, to, from, far, near) })
	context.AfterFunc(ctx, func() {
		_, _ = near.Close(), far.Close() // their users get the errors
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.relays, r)
	})
	return own
}

// carry copies one direction of a connection, until its end has arrived or ctx ends.
func (l *Links) carry(ctx context.Context, from, to string, src, dst net.Conn) {
	type packet struct {
		data []byte
		due  time.Time
	}
	packets := make(chan *packet, inFlight)
	l.wg.Go(func() {
		defer close(packets)
		buf := make([]byte, 4<<10)
		for last := false; !last; {
			n, err := src.Read(buf)
			f, _ := l.state(from, to)
			last = err != nil
			select {
			case packets <- &packet{bytes.Clone(buf[:n]), time.Now().Add(f.Delay)}:
			case <-ctx.Done():
				return
			}
		}
	})
	for p := range packets {
		time.Sleep(time.Until(p.due))
		l.pace(ctx, from, to, len(p.data))
		if l.await(ctx, from, to, false) != nil {
			return
		}
		if len(p.data) > 0 {
			_, _ = dst.Write(p.data) // if dst is closed, the other direction delivers that news
		}
	}
}
