package rpc

import (
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"

	"github.com/coordd/coordd/internal/base/connshare"
	"github.com/coordd/coordd/internal/base/hangup"
)

// pingConn is a server's HTTP/2 connection that can ping the client. The client's system
// acknowledges data even if the client is frozen, so only a response of the client counts.
//
// gRPC pings either all idle connections of a server or none. So pingConn writes PING frames
// itself, between the frames that gRPC writes, and finds the responses among the frames that gRPC
// reads. gRPC ignores them. Other connections get no pings.
//
// It writes GOAWAY frames in the same way, because gRPC can send those only to all clients of a server. So it is the
// [connshare.Farewell] of its connection.
type pingConn struct {
	net.Conn
	share    *connshare.Conn // may be nil
	stream   atomic.Uint32   // the highest id of a stream that Read has passed to gRPC
	received frames          // used by Read only
	due      atomic.Bool     // a ping must be written after the current frame
	away     atomic.Bool     // goAway was called

	writing sync.Mutex // guards the fields up to left; held while something is written
	sent    frames
	greeted bool // gRPC has begun to write its SETTINGS, which must be the first frame
	left    bool // the GOAWAY frame is written

	mu sync.Mutex // guards the fields below
	// current is closed when the client responds to the last ping. It is nil if there is none.
	current chan struct{}
	// next is closed when the client responds to the following ping, which is not written yet.
	next chan struct{}
}

// newPingConn returns a pingConn for a connection on which nothing was sent.
func newPingConn(c net.Conn) *pingConn {
	p := &pingConn{
		Conn:     c,
		share:    connshare.Of(c),
		received: frames{payload: len(clientPreface)},
	}
	p.share.SetFarewell(p)
	return p
}

const (
	// clientPreface is what a client sends before its first frame.
	clientPreface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	pingData      = "coordd\x00\x00"
	// pingFrame is a PING frame: the length of the payload, type 6, no flags, stream 0, and the
	// payload.
	pingFrame = "\x00\x00\x08\x06\x00\x00\x00\x00\x00" + pingData
	// goAwayHeader begins a GOAWAY frame, type 7. The id of the last stream that may be served follows, and an error
	// code.
	goAwayHeader = "\x00\x00\x08\x07\x00\x00\x00\x00\x00"
	// goAwayFrame is a GOAWAY frame with the highest stream id and no error. So open calls continue.
	goAwayFrame = goAwayHeader + "\x7f\xff\xff\xff\x00\x00\x00\x00"
)

// ping pings the client. The returned channel is closed when the client has received everything that
// was written before the call, and has responded.
//
// There is at most one ping without a response, which callers after it share. ping does not block.
// While the client does not read, at most two goroutines wait until they can write a ping, or until
// the connection is closed.
func (c *pingConn) ping() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil {
		c.current = make(chan struct{})
		c.startPing()
		return c.current
	}
	if c.next == nil {
		c.next = make(chan struct{})
	}
	return c.next
}

// startPing writes a ping in the background.
func (c *pingConn) startPing() {
	if c.due.Swap(true) {
		return // an earlier one is not written yet
	}
	go func() {
		c.writing.Lock()
		defer c.writing.Unlock()
		c.writePing()
	}()
}

// writePing writes a ping that is due, unless gRPC has written a part of a frame. It ignores
// errors, because gRPC finds them too. The caller holds c.writing.
func (c *pingConn) writePing() {
	if c.sent.complete() && c.due.Swap(false) {
		_, _ = c.Conn.Write([]byte(pingFrame))
	}
}

// goAway tells the client with the next write to use another connection for new calls.
func (c *pingConn) goAway() { c.away.Store(true) }

// writeGoAway writes the frame of goAway if it is due and may follow. The caller holds c.writing.
func (c *pingConn) writeGoAway() {
	if c.away.Load() && !c.left && c.greeted && c.sent.complete() {
		c.left = true
		write := c.Conn.Write
		if ends, ok := c.Conn.(*hangup.Conn); ok {
			write = ends.WriteHarmless
		}
		_, _ = write([]byte(goAwayFrame)) // as in writePing
	}
}

// Ask implements connshare.Farewell. It is goAway for a connection on which gRPC has nothing to write.
func (c *pingConn) Ask() {
	c.goAway()
	c.writing.Lock()
	defer c.writing.Unlock()
	c.writeGoAway()
}

// Last implements connshare.Farewell. A client that has not read the first GOAWAY in time may have sent more calls. It
// repeats those after the last stream that this frame names (RFC 9113, section 6.8).
func (c *pingConn) Last() {
	c.writing.Lock()
	defer c.writing.Unlock()
	if c.greeted && c.sent.complete() {
		c.left = true
		frame := binary.BigEndian.AppendUint32([]byte(goAwayHeader), c.stream.Load())
		_, _ = c.Conn.Write(append(frame, 0, 0, 0, 0)) // as in writePing
	}
}

// Write implements net.Conn.
func (c *pingConn) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	n, err := c.Conn.Write(p)
	c.sent.add(p[:n])
	c.greeted = c.greeted || n > 0
	c.writePing()
	c.writeGoAway()
	return n, err
}

// Read implements net.Conn. Only one goroutine may call it at a time.
func (c *pingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.received.add(p[:n]) {
		c.answered()
	}
	if c.received.stream != c.stream.Load() {
		if c.share.Leaving() { // gRPC may need some time to begin the call
			c.share.Touch()
		}
		c.stream.Store(c.received.stream)
	}
	return n, err
}

// answered ends the current ping after its response, and starts the next one.
func (c *pingConn) answered() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil {
		return // the client sends responses without pings
	}
	close(c.current)
	c.current = c.next
	c.next = nil
	if c.current != nil {
		c.startPing()
	}
}

// Types and flags of HTTP/2 frames.
const (
	typeHeaders, typePing, typeContinuation = 1, 6, 9
	flagAck, flagEndHeaders                 = 1, 4
)

// frames finds the ends of HTTP/2 frames in a stream of bytes.
type frames struct {
	header  [9]byte // the header of the current frame
	have    int     // length of the part of the next header that was added
	payload int     // length of the missing part of the payload
	data    [len(pingData)]byte
	block   bool   // a header block is incomplete, which only a CONTINUATION frame may follow
	stream  uint32 // the highest stream id of a header block
}

// add adds the next bytes of the stream. It reports whether they complete a response to a ping of a
// pingConn.
func (f *frames) add(p []byte) (response bool) {
	for len(p) > 0 {
		if f.payload > 0 {
			n := min(f.payload, len(p))
			if f.header[3] == typePing && f.payload <= len(f.data) {
				copy(f.data[len(f.data)-f.payload:], p[:n])
			}
			f.payload -= n
			p = p[n:]
			if f.payload == 0 && f.header[3] == typePing && f.header[4]&flagAck != 0 && string(f.data[:]) == pingData {
				response = true
			}
			continue
		}
		n := copy(f.header[f.have:], p)
		f.have += n
		p = p[n:]
		if f.have < len(f.header) {
			break
		}
		f.have = 0
		f.payload = int(f.header[0])<<16 | int(f.header[1])<<8 | int(f.header[2])
		if kind := f.header[3]; kind == typeHeaders || kind == typeContinuation {
			f.block = f.header[4]&flagEndHeaders == 0
			f.stream = max(f.stream, binary.BigEndian.Uint32(f.header[5:])&^(1<<31))
		}
	}
	return response
}

// complete reports whether any other frame may follow.
func (f *frames) complete() bool { return f.have == 0 && f.payload == 0 && !f.block }
