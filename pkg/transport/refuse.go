package transport

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"
)

// errNeedsNoTLS is the reason for refusing a TLS client at an address without TLS.
var errNeedsNoTLS = errors.New("transport: the client uses TLS, but this address has none: use http instead of https, or listen on an https URL")

// refuse reports that a connection is closed before a server receives it, and returns the reason.
// err is what has failed. Nobody else may use the connection.
func (o options) refuse(conn net.Conn, r Rejection, err error) error {
	notTLS, _ := errors.AsType[tls.RecordHeaderError](err)
	network, _ := errors.AsType[*net.OpError](err)
	c, answered := limited(conn), true // with an alert, in most cases
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		answered = false
	case c != nil && c.displaced.Load():
		err, answered = errDisplaced, false
	case notTLS.Conn != nil:
		answered = answerHTTP(conn, notTLS.RecordHeader)
		err = fmt.Errorf("transport: the client does not use TLS, but this address requires it: its first bytes are %q: %w", notTLS.RecordHeader[:], err)
	// crypto/tls calls an alert a remote error. OpenSSL, and so curl, may send it without encryption.
	case network != nil && (network.Op == "remote error" || network.Err.Error() == "tls: bad record MAC"):
		err = fmt.Errorf("transport: the client refuses this server, perhaps because it does not trust its certificate: %w", err)
	}
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok && len(r.Certificates) == 0 {
		r.Certificates = e.UnverifiedCertificates // the state of the connection has only verified ones
	}
	if o.tls != nil {
		err = explained(o.tls.issuer, r.ServerName, err)
	}
	r.RemoteAddr = conn.RemoteAddr()
	r.Err = err
	o.reject(r)
	if answered {
		linger(conn)
	}
	return err
}

// answerHTTP tells a client that sends HTTP/1 to a TLS address what is wrong. begin is how its
// request begins. Clients of other protocols would not understand the answer, and get none.
func answerHTTP(conn net.Conn, begin [5]byte) (answered bool) {
	if !slices.Contains([]string{"GET /", "HEAD ", "POST ", "PUT /", "OPTIO", "DELET"}, string(begin[:])) {
		return false
	}
	answerBadRequest(conn, "This address requires TLS: use https instead of http.\n")
	return true
}

// answerBadRequest sends an HTTP response. A TLS client reports that it does not look like TLS.
func answerBadRequest(conn net.Conn, text string) {
	_, _ = fmt.Fprintf(conn, "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n%s", len(text), text) // the client may be gone
}

// linger waits until the client closes the connection, but no longer than a second. If a connection
// is closed before all data was read, the kernel of the client may discard the last answer or alert,
// which names the reason.
func linger(conn net.Conn) {
	if conn.SetDeadline(time.Now().Add(time.Second)) == nil {
		_, _ = io.Copy(io.Discard, io.LimitReader(conn, 1<<20)) // ends with an error in most cases
	}
}
