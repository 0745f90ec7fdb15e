package transport

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testcert"
)

// Clients without TLS at an address with TLS, and the other way round, learn what is wrong. So does
// the log of the server.
func TestMixedUpTLS(t *testing.T) {
	ca := testcert.New(t)
	secure, rejected := server(t, serverTLS(t, issued(ca, t.TempDir(), "server", "127.0.0.1")))
	r, err := http.Get("http://" + secure.String())
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	if text, err := io.ReadAll(r.Body); r.StatusCode != http.StatusBadRequest || !strings.Contains(string(text), "requires TLS") {
		t.Errorf("HTTP got %s, %s, %v", r.Status, text, err)
	}
	if got := (<-rejected).Err.Error(); !strings.Contains(got, `does not use TLS, but this address requires it: its first bytes are "GET /"`) {
		t.Error(got)
	}
	grpc := transportDial(t, secure)
	if _, err := io.WriteString(grpc, preface); err != nil {
		t.Fatal(err)
	}
	if got := (<-rejected).Err.Error(); !strings.Contains(got, "does not use TLS") {
		t.Error(got)
	}

	refused := make(chan Rejection, 1)
	ln := listen(t, "http")
	g, h := Split(ln, WithReject(func(r Rejection) { refused <- r }))
	accepting := make(chan error, 1)
	go func() { _, err := h.Accept(); accepting <- err }()
	_, err = clientTLS(t, TLSOptions{TrustedCAFile: ca.File}).Handshake(t.Context(), transportDial(t, ln.Addr()), "127.0.0.1")
	if e, ok := errors.AsType[tls.RecordHeaderError](err); !ok || string(e.RecordHeader[:]) != "HTTP/" {
		t.Errorf("a TLS client got %v", err)
	}
	if got := (<-refused).Err; !errors.Is(got, errNeedsNoTLS) {
		t.Error(got)
	}
	g.Close()
	h.Close()
	if err := <-accepting; !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept: %v", err)
	}
}

// alerting is the connection of a client that sends its alert without encryption, as OpenSSL does if it does not trust
// the certificate of the server.
type alerting struct{ net.Conn }

func (c alerting) Write(b []byte) (int, error) {
	const handshake = 22 // type of the first record
	if b[0] == handshake {
		return c.Conn.Write(b)
	}
	_, err := c.Conn.Write([]byte{21, 3, 3, 0, 2, 2, 48}) // fatal alert: unknown authority
	return len(b), err
}

// If a client does not trust the server, the log says so.
func TestClientRefusesServer(t *testing.T) {
	addr, rejected := server(t, serverTLS(t, issued(testcert.New(t), t.TempDir(), "server", "127.0.0.1")))
	stranger := clientTLS(t, TLSOptions{TrustedCAFile: testcert.New(t).File})
	for _, conn := range []net.Conn{transportDial(t, addr), alerting{transportDial(t, addr)}} {
		if _, err := stranger.Handshake(t.Context(), conn, "127.0.0.1"); err == nil {
			t.Fatal("the client trusts a server of another authority")
		}
		if got := (<-rejected).Err.Error(); !strings.Contains(got, "the client refuses this server") {
			t.Errorf("%T: %s", conn, got)
		}
	}
}

// When the limit of connections is reached, new clients replace those that have not finished their
// handshake, or have sent nothing, oldest first. Other connections stay.
func TestSlowClientsMakeRoom(t *testing.T) {
	ca := testcert.New(t)
	secure := serverTLS(t, issued(ca, t.TempDir(), "server", "127.0.0.1"))
	trusting := clientTLS(t, TLSOptions{TrustedCAFile: ca.File})
	for _, scheme := range []string{"http", "https"} {
		rejected := make(chan Rejection, 100)
		opts := []Option{WithTLS(secure), WithLimit(NewLimit(3)), WithReject(func(r Rejection) { rejected <- r })}
		ln := listen(t, scheme, opts...)
		grpc, accept := Split(ln, opts...)
		connect := func() (client, server net.Conn) {
			c := transportDial(t, ln.Addr())
			done := make(chan error, 1)
			go func() {
				if scheme == "https" {
					tc, err := trusting.Handshake(t.Context(), c, "127.0.0.1")
					if err != nil {
						done <- err
						return
					}
					client = tc
				} else {
					client = c
				}
				_, err := io.WriteString(client, "GET")
				done <- err
			}()
			server, err := accept.Accept()
			if err != nil {
				t.Fatal(err)
			}
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { server.Close() })
			return client, server
		}
		first, served := connect()
		var silent []net.Conn
		for range 10 {
			silent = append(silent, transportDial(t, ln.Addr()))
		}
		_, second := connect()
		for _, c := range silent[:9] { // the last one still has a slot
			if err := readByte(c); err == nil {
				t.Error("a silent client was served")
			}
			if r := <-rejected; !errors.Is(r.Err, errDisplaced) {
				t.Errorf("%s: %v", scheme, r.Err)
			}
		}
		if _, err := first.Write([]byte{'x'}); err != nil {
			t.Error(err)
		}
		if got, err := io.ReadAll(io.LimitReader(served, 4)); string(got) != "GETx" {
			t.Errorf("%s: the first connection read %q, %v", scheme, got, err)
		}
		second.Close()
		grpc.Close()
		accept.Close()
	}
}

// A host with many silent connections displaces its own, even if that of another host is older.
func TestFloodDisplacesItself(t *testing.T) {
	ln := listen(t, "http", WithLimit(NewLimit(4)))
	grpc, accept := Split(ln)
	defer grpc.Close()
	defer accept.Close()
	accepted := make(chan net.Conn)
	go func() {
		for {
			c, err := accept.Accept()
			if err != nil {
				close(accepted)
				return
			}
			accepted <- c
		}
	}()
	patient := transportDial(t, ln.Addr())
	flooder := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	for range 50 {
		c, err := flooder.DialContext(t.Context(), "tcp", ln.Addr().String())
		if err != nil {
			t.Skipf("no second loopback address: %v", err)
		}
		defer c.Close()
	}
	if _, err := io.WriteString(patient, "GET"); err != nil {
		t.Fatal(err)
	}
	c := <-accepted
	if c.RemoteAddr().String() != patient.LocalAddr().String() {
		t.Errorf("accepted %s", c.RemoteAddr())
	}
	c.Close()
}
