package peer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/coordd/coordd/pkg/transport"
	"go.uber.org/zap"
)

// errSilent is the reason for closing a stream whose other end sends nothing.
var errSilent = fmt.Errorf("no data from the member for %v", deadAfter)

// outbound is the sender's end of a stream.
type outbound struct {
	conn  net.Conn
	w     *bufio.Writer
	r     *bufio.Reader  // reads responses
	pings chan time.Time // when the unanswered pings were sent
	ended chan error     // receives the error that ended readAnswers
}

// open connects to the member to at url. It returns when the member has accepted the stream. The
// stream is closed when ctx ends.
func (t *Transport) open(ctx context.Context, url string, to uint64) (*outbound, error) {
	if err := t.muted(); err != nil {
		return nil, err
	}
	conn, err := t.cfg.dialStream(ctx, url)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	s := &outbound{
		conn: conn, w: bufio.NewWriterSize(conn, streamBuffer), r: bufio.NewReaderSize(conn, 512),
		pings: make(chan time.Time, 2*deadAfter/pingInterval), ended: make(chan error, 1),
	}
	if err := errors.Join(conn.SetDeadline(time.Now().Add(dialTimeout)), t.upgrade(s, to), conn.SetDeadline(time.Time{})); err != nil {
		return nil, errors.Join(t.cfg.explain(ctx, url, err), conn.Close())
	}
	return s, nil
}

// muted returns the result of Config.Mute.
func (t *Transport) muted() error {
	if t.cfg.Mute == nil {
		return nil
	}
	return t.cfg.Mute()
}

// dialStream opens a connection for HTTP/1.1.
func (d Dialing) dialStream(ctx context.Context, url string) (net.Conn, error) {
	to, err := parseURL(url)
	if err != nil {
		return nil, err
	}
	if to.secure && d.ClientTLS == nil {
		return nil, errNoTLS(url)
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := d.dial(ctx, to.addr)
	if err != nil {
		return nil, err
	}
	if !d.PlainSockets {
		conn = transport.Direct(conn)
	}
	conn = noAddrConn{conn}
	if !to.secure {
		return conn, nil
	}
	secure, err := d.ClientTLS.Handshake(ctx, conn, to.host, "http/1.1")
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return secure, nil
}

// upgrade asks the other member to turn the HTTP connection into a stream.
func (t *Transport) upgrade(s *outbound, to uint64) error {
	req, err := http.NewRequest(http.MethodGet, "http://member"+streamPath, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", streamProtocol)
	for key, values := range t.identity(to) {
		req.Header.Set(key, values[0])
	}
	if t.cfg.URLs != nil {
		req.Header.Set(keyURLs, strings.Join(t.cfg.URLs(), ","))
	}
	if err := req.Write(s.conn); err != nil {
		return err
	}
	resp, err := http.ReadResponse(s.r, req)
	if err != nil {
		return responseError(err)
	}
	switch resp.StatusCode {
	case http.StatusSwitchingProtocols:
		return t.checkServer(resp.Header.Values, to)
	case http.StatusForbidden, http.StatusUpgradeRequired, http.StatusServiceUnavailable: // the text is the whole error
		text, err := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
		return errors.Join(err, errors.New(strings.TrimSpace(string(text))))
	}
	return fmt.Errorf("unexpected response %q: %w", resp.Status, errNotMember)
}

// responseError returns the error for a response that could not be read.
func responseError(err error) error {
	var failed *net.OpError
	switch {
	case errors.As(err, &failed) && failed.Op == "remote error": // as crypto/tls calls it
		return fmt.Errorf("the member refuses the TLS connection, and its log has the reason: %w", err)
	case failed != nil || errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("the connection failed before the member answered: %w", err)
	}
	return fmt.Errorf("the response is not that of a member of this release: %w", err)
}

// stream opens a stream to one of the URLs and sends messages until it breaks. lost is the number
// of messages that were taken from the queue and certainly not delivered.
func (r *remote) stream() (opened bool, lost int, err error) {
	ctx, endStream := context.WithCancelCause(r.ctx)
	defer endStream(nil)
	r.mu.Lock()
	url := r.addressLocked(r.try)
	r.endStream, r.moved, r.streamURL = endStream, false, url
	r.mu.Unlock()
	defer func() {
		if cause := context.Cause(ctx); cause != nil {
			err = cause // the other error follows from it
		}
		err = fmt.Errorf("%s: %w", url, err)
	}()
	s, err := r.t.open(ctx, url, r.id)
	r.dialed(url, err)
	if err != nil {
		return false, 0, err
	}
	r.t.wg.Go(func() {
		s.ended <- r.readAnswers(s)
		_ = s.conn.Close() // ends a blocked write
	})
	r.callAtStream(url)
	r.setActive(time.Now())
	defer r.setActive(time.Time{})
	r.greet.Do(func() { // start scripts for etcd wait for this line
		r.t.cfg.Logger.Info("established TCP streaming connection with remote peer", zap.String("member", hex(r.id)))
	})
	r.t.logOnce(r.id, outward, "", nil)
	lost, err = r.sendLoop(s)
	if h := r.t.cfg.Hooks.Disconnected; h != nil && r.ctx.Err() == nil {
		h(r.id)
	}
	return true, lost, err
}

// sendLoop sends frames until the stream breaks.
func (r *remote) sendLoop(s *outbound) (lost int, err error) {
	ping := time.NewTicker(pingInterval)
	defer ping.Stop()
	var batch []queued
	var f frame
	for {
		batch = r.queue.take(batch[:0], frameBytes)
		if err := r.t.muted(); err != nil {
			return len(batch), err
		}
		if len(batch) == 0 {
			select {
			case <-r.queue.wake:
				continue
			case err := <-s.ended:
				return 0, err
			case <-ping.C:
				if err := s.ping(r.t.origin()); err != nil {
					return 0, err
				}
				continue
			}
		}
		f.encode(batch)
		f.origin = r.t.origin()
		if err := s.send(&f); err != nil {
			return len(batch), err
		}
		if r.t.cfg.Hooks.Sent != nil {
			r.t.cfg.Hooks.Sent(r.id, f.size+frameHeader)
		}
		clear(batch)
	}
}

func (s *outbound) send(f *frame) error {
	err := f.write(s.w)
	if err == nil {
		err = s.w.Flush()
	}
	if err == nil {
		return nil
	}
	select {
	case err = <-s.ended: // the cause of the failed write
	default:
	}
	return err
}

// ping sends a frame without messages, which the receiver answers.
func (s *outbound) ping(origin uint64) error {
	select {
	case s.pings <- time.Now():
	default: // impossible: a stream with so many unanswered pings has been closed
	}
	return s.send(&frame{origin: origin})
}

// readAnswers reads responses until the stream ends, and returns the reason. Closing the connection
// ends it.
func (r *remote) readAnswers(s *outbound) error {
	for {
		if err := s.conn.SetReadDeadline(time.Now().Add(deadAfter)); err != nil {
			return err
		}
		answer, err := s.r.ReadByte()
		switch {
		case errors.Is(err, io.EOF):
			return errors.New("the member closed the stream")
		case isTimeout(err):
			return errSilent
		case err != nil:
			return err
		case answer != ackPing:
			continue
		}
		select {
		case sent := <-s.pings:
			r.answered(time.Since(sent))
		default:
		}
	}
}

// noAddrConn removes the addresses from errors. The local port differs from try to try, and logOnce
// needs the same text for the same failure.
type noAddrConn struct{ net.Conn }

// Read implements net.Conn.
func (c noAddrConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	return n, withoutAddrs(err)
}

// Write implements net.Conn.
func (c noAddrConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	return n, withoutAddrs(err)
}

func withoutAddrs(err error) error {
	var op *net.OpError
	if errors.As(err, &op) {
		return &net.OpError{Op: op.Op, Net: op.Net, Err: op.Err}
	}
	return err
}

func isTimeout(err error) bool {
	var timeout net.Error
	return errors.As(err, &timeout) && timeout.Timeout()
}
