package peer

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"

	"github.com/coordd/coordd/pkg/dial"
)

// TryTLS makes a new connection on the route of the stream to a member, and closes it again. The
// stream itself proves nothing about the present certificates, since it outlives them.
//
// known is false if the result shows nothing about TLS, as after a timeout. A stream without TLS
// needs no try, and its result is nil.
func (t *Transport) TryTLS(ctx context.Context, id uint64) (known bool, err error) {
	r := (*t.remotes.Load())[id]
	if r == nil {
		return false, errUnknownMember
	}
	r.mu.Lock()
	way := r.route
	r.mu.Unlock()
	if to, err := t.cfg.target(way.url); err != nil || !to.secure {
		return err == nil, err
	}
	ctx, cancel := dial.WithTimeout(ctx, dialTimeout)
	defer cancel()
	d, dialed := r.dialing(way), false
	dial := d.dial
	d.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := dial(ctx, addr)
		dialed = err == nil
		return conn, err
	}
	conn, err := d.dialStream(ctx, way.url)
	if err == nil {
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		err = awaitAdmission(conn)
	}
	if err != nil {
		return dialed && ctx.Err() == nil && !isTimeout(err), fmt.Errorf("%s: %w", way.url, err)
	}
	return true, nil
}

// awaitAdmission waits for any response. With TLS 1.3, a refusal arrives only after the handshake.
func awaitAdmission(conn net.Conn) error {
	_, _ = fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: member\r\n\r\n") // the read has the better error
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return responseError(err)
	}
	return resp.Body.Close()
}
