package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/coordd/coordd/internal/test/testcert"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// issued returns options with a new certificate in dir.
func issued(ca *testcert.Authority, dir, commonName string, hosts ...string) TLSOptions {
	p := ca.Issue(dir, commonName, hosts...)
	return TLSOptions{CertFile: p.CertFile, KeyFile: p.KeyFile}
}

func serverTLS(t testing.TB, o TLSOptions) *ServerTLS {
	t.Helper()
	s, err := o.Server()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func clientTLS(t testing.TB, o TLSOptions) *ClientTLS {
	t.Helper()
	c, err := o.Client()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// listen listens on a free loopback port.
func listen(t testing.TB, scheme string, opts ...Option) net.Listener {
	t.Helper()
	ln, err := Listen(t.Context(), scheme+"://127.0.0.1:0", opts...)
	if err != nil {
		t.Fatal(err)
	}
	return ln
}

// transportDial connects without TLS.
func transportDial(t testing.TB, addr net.Addr) net.Conn {
	t.Helper()
	c, err := net.Dial(addr.Network(), addr.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// server runs an echo server behind a TLS listener. It returns the address and the reasons of
// rejections.
func server(t *testing.T, s *ServerTLS, opts ...Option) (addr net.Addr, rejected <-chan Rejection) {
	ch := make(chan Rejection, 10)
	ln := listen(t, "https", append(opts, WithTLS(s), WithReject(func(r Rejection) { ch <- r }))...)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			io.Copy(c, c)
			c.Close()
		}
	}()
	t.Cleanup(func() { ln.Close(); <-done })
	return ln.Addr(), ch
}

// echo sends a byte over a new connection and returns nil if it comes back. With TLS 1.3, a client
// learns only at its first read that it was refused.
func echo(addr net.Addr, client *ClientTLS) (tls.ConnectionState, error) {
	plain, err := net.Dial("tcp", addr.String())
	if err != nil {
		return tls.ConnectionState{}, err
	}
	defer plain.Close()
	c, err := client.Handshake(context.Background(), plain, "127.0.0.1")
	if err != nil {
		return tls.ConnectionState{}, err
	}
	defer c.Close()
	return c.ConnectionState(), roundTrip(c)
}

// roundTrip sends a byte and waits until it comes back.
func roundTrip(c net.Conn) error {
	if _, err := c.Write([]byte{'x'}); err != nil {
		return err
	}
	_, err := io.ReadFull(c, make([]byte, 1))
	return err
}

func wantRejection(t *testing.T, rejected <-chan Rejection, err error, reason string) {
	t.Helper()
	if err == nil {
		t.Errorf("a client was accepted that should fail with %q", reason)
		return
	}
	r := <-rejected
	if !strings.Contains(r.Err.Error(), reason) || r.RemoteAddr == nil {
		t.Errorf("rejected %v for %v, want %q", r.RemoteAddr, r.Err, reason)
	}
}

func TestClientCertificateRequired(t *testing.T) {
	ca, stranger := testcert.New(t), testcert.New(t)
	for _, required := range []bool{true, false} { // an authority alone requires certificates, too
		o := issued(ca, t.TempDir(), "server", "127.0.0.1")
		o.TrustedCAFile, o.ClientCertAuth = ca.File, required
		addr, rejected := server(t, serverTLS(t, o))
		good := issued(ca, t.TempDir(), "client")
		good.TrustedCAFile = ca.File
		if _, err := echo(addr, clientTLS(t, good)); err != nil {
			t.Errorf("a good client failed: %v", err)
		}
		_, err := echo(addr, clientTLS(t, TLSOptions{TrustedCAFile: ca.File}))
		wantRejection(t, rejected, err, "didn't provide a certificate")
		bad := issued(stranger, t.TempDir(), "client")
		bad.TrustedCAFile = ca.File
		_, err = echo(addr, clientTLS(t, bad))
		wantRejection(t, rejected, err, "unknown authority")
		ca.Validity = -time.Minute
		old := issued(ca, t.TempDir(), "client")
		ca.Validity = time.Hour
		old.TrustedCAFile = ca.File
		_, err = echo(addr, clientTLS(t, old))
		wantRejection(t, rejected, err, "expired")
	}
}

// A client refuses servers whose certificate is foreign, expired, revoked, or for another host.
func TestClientChecksServer(t *testing.T) {
	ca, stranger := testcert.New(t), testcert.New(t)
	crl := filepath.Join(t.TempDir(), "crl.pem")
	revoked := ca.Issue(t.TempDir(), "server", "127.0.0.1")
	ca.Revoke(crl, revoked.Serial)
	elsewhere := ca.Issue(t.TempDir(), "server", "10.0.0.1")
	good := ca.Issue(t.TempDir(), "server", "127.0.0.1")
	ca.Validity = -time.Minute
	expired := ca.Issue(t.TempDir(), "server", "127.0.0.1")
	client := clientTLS(t, TLSOptions{TrustedCAFile: ca.File, CRLFile: crl})
	for _, c := range []struct {
		pair   testcert.Pair
		reason string
	}{
		{good, ""},
		{stranger.Issue(t.TempDir(), "server", "127.0.0.1"), "unknown authority"},
		{expired, "expired"},
		{revoked, "is revoked"},
		{elsewhere, "not 127.0.0.1"},
	} {
		addr, _ := server(t, serverTLS(t, TLSOptions{CertFile: c.pair.CertFile, KeyFile: c.pair.KeyFile}))
		_, err := echo(addr, client)
		if c.reason == "" && err != nil || c.reason != "" && (err == nil || !strings.Contains(err.Error(), c.reason)) {
			t.Errorf("want %q, got %v", c.reason, err)
		}
	}
}

func TestClientShowsItsOwnCertificate(t *testing.T) {
	ca := testcert.New(t)
	o := issued(ca, t.TempDir(), "server", "127.0.0.1")
	o.TrustedCAFile, o.AllowedCNs = ca.File, []string{"client"}
	addr, rejected := server(t, serverTLS(t, o))
	mine := issued(ca, t.TempDir(), "client")
	both := o
	if _, err := echo(addr, clientTLS(t, both)); err == nil {
		t.Error("the server's certificate passed as a client's")
	}
	<-rejected
	both.ClientCertFile, both.ClientKeyFile = mine.CertFile, mine.KeyFile
	if _, err := echo(addr, clientTLS(t, both)); err != nil {
		t.Error(err)
	}
}

func TestAllowedNames(t *testing.T) {
	ca := testcert.New(t)
	client := issued(ca, t.TempDir(), "worker", "a.example.com", "*.b.example.com")
	client.TrustedCAFile = ca.File
	for _, c := range []struct {
		cns, hosts []string
		reason     string
	}{
		{[]string{"boss", "worker"}, nil, ""},
		{[]string{"boss"}, nil, `common name "worker"`},
		{nil, []string{"x.example.com", "a.example.com"}, ""},
		{nil, []string{"x.b.example.com"}, ""},
		{nil, []string{"x.example.com"}, "none of the allowed hostnames"},
		{nil, []string{"worker"}, "none of the allowed hostnames"},
	} {
		o := issued(ca, t.TempDir(), "server", "127.0.0.1")
		o.TrustedCAFile, o.AllowedCNs, o.AllowedHostnames = ca.File, c.cns, c.hosts
		addr, rejected := server(t, serverTLS(t, o))
		_, err := echo(addr, clientTLS(t, client))
		switch {
		case c.reason != "":
			wantRejection(t, rejected, err, c.reason)
		case err != nil:
			t.Errorf("%v %v: %v", c.cns, c.hosts, err)
		}
	}
}

func TestVersionsAndSuites(t *testing.T) {
	ca := testcert.New(t)
	suites, err := ParseCipherSuites([]string{"TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"})
	if err != nil {
		t.Fatal(err)
	}
	o := issued(ca, t.TempDir(), "server", "127.0.0.1")
	newest, old := o, o
	newest.MinVersion = tls.VersionTLS13
	old.MaxVersion, old.CipherSuites = tls.VersionTLS12, suites
	newestAddr, rejected := server(t, serverTLS(t, newest))
	oldAddr, _ := server(t, serverTLS(t, old))
	_, err = echo(newestAddr, clientTLS(t, TLSOptions{TrustedCAFile: ca.File, MaxVersion: tls.VersionTLS12}))
	wantRejection(t, rejected, err, "version")
	s, err := echo(oldAddr, clientTLS(t, TLSOptions{TrustedCAFile: ca.File}))
	if err != nil || s.Version != tls.VersionTLS12 || s.CipherSuite != suites[0] {
		t.Errorf("version %x, suite %x, %v", s.Version, s.CipherSuite, err)
	}
}

func TestOptionsRefused(t *testing.T) {
	ca := testcert.New(t)
	good, other := issued(ca, t.TempDir(), "x"), issued(ca, t.TempDir(), "y")
	missing := filepath.Join(t.TempDir(), "missing.pem")
	for reason, change := range map[string]func(*TLSOptions){
		"key file is \"\"":             func(o *TLSOptions) { o.KeyFile = "" },
		"client key file is \"\"":      func(o *TLSOptions) { o.ClientCertFile = "x" },
		"exclude each other":           func(o *TLSOptions) { o.AllowedCNs, o.AllowedHostnames = []string{"a"}, []string{"b"} },
		"min TLS version (TLS 1.3)":    func(o *TLSOptions) { o.MinVersion, o.MaxVersion = tls.VersionTLS13, tls.VersionTLS12 },
		"cannot be chosen for TLS 1.3": func(o *TLSOptions) { o.MinVersion, o.CipherSuites = tls.VersionTLS13, []uint16{1} },
		"needs a certificate":          func(o *TLSOptions) { *o = TLSOptions{} },
		missing:                        func(o *TLSOptions) { o.TrustedCAFile = missing },
		"private key does not match":   func(o *TLSOptions) { o.KeyFile = other.KeyFile },
		"no certificate in PEM form":   func(o *TLSOptions) { o.TrustedCAFile = o.KeyFile },
		"no revocation list":           func(o *TLSOptions) { o.CRLFile = o.KeyFile },
	} {
		o := good
		change(&o)
		_, err := o.Server()
		if err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("want an error with %q, got %v", reason, err)
		}
		if reason == missing && !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the cause is lost: %v", err)
		}
		if reason == "needs a certificate" {
			continue // only a server does
		}
		if _, err := o.Client(); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("a client: want an error with %q, got %v", reason, err)
		}
	}
}

func TestParse(t *testing.T) {
	for text, want := range map[string]uint16{"": 0, "TLS1.2": tls.VersionTLS12, "TLS1.3": tls.VersionTLS13} {
		if got, err := ParseVersion(text); err != nil || got != want {
			t.Errorf("%q: %x, %v", text, got, err)
		}
	}
	if _, err := ParseVersion("TLS1.1"); err == nil || !strings.Contains(err.Error(), "TLS1.1") {
		t.Errorf("TLS1.1: %v", err)
	}
	if _, err := ParseCipherSuites([]string{"ROT13"}); err == nil || !strings.Contains(err.Error(), "ROT13") {
		t.Errorf("ROT13: %v", err)
	}
	if ids, err := ParseCipherSuites([]string{"TLS_RSA_WITH_AES_128_CBC_SHA"}); err != nil || ids[0] != tls.TLS_RSA_WITH_AES_128_CBC_SHA {
		t.Errorf("an insecure suite: %v, %v", ids, err)
	}
}

func readByte(c net.Conn) error { _, err := c.Read(make([]byte, 1)); return err }
