package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
)

// reloads records the calls of OnReload.
type reloads struct {
	mu  sync.Mutex
	all []string // each as "file: error"
}

func (r *reloads) add(files []string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	text := filepath.Base(files[0]) + ": "
	if err != nil {
		text += err.Error()
	}
	r.all = append(r.all, text)
}

// take returns the records since the last call.
func (r *reloads) take() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := r.all
	r.all = nil
	return all
}

// A server uses a renewed certificate for new connections. Invalid files change nothing, and are
// reported once.
func TestServerReloadsCertificate(t *testing.T) {
	ca, dir := testcert.New(t), t.TempDir()
	first := ca.Issue(dir, "one", "127.0.0.1")
	var log reloads
	o := TLSOptions{CertFile: first.CertFile, KeyFile: first.KeyFile, OnReload: log.add}
	addr, _ := server(t, serverTLS(t, o))
	client := clientTLS(t, TLSOptions{TrustedCAFile: ca.File})
	want := func(p testcert.Pair) {
		t.Helper()
		s, err := echo(addr, client)
		if err != nil || s.PeerCertificates[0].SerialNumber.Cmp(p.Serial) != 0 {
			t.Fatalf("want the certificate %v: %v", p.Serial, err)
		}
	}
	want(first)
	second := ca.Issue(dir, "two", "127.0.0.1")
	want(second)
	if got := log.take(); !slices.Equal(got, []string{"cert.pem: "}) {
		t.Errorf("reported %q", got)
	}
	for content, reason := range map[string]string{
		"garbage":                      "failed to find any PEM data",
		"-----BEGIN CERTIFICATE-----A": "is incomplete",
	} {
		if err := os.WriteFile(o.CertFile, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		want(second)
		want(second)
		if got := log.take(); len(got) != 1 || !strings.Contains(got[0], reason) || !strings.Contains(got[0], o.CertFile) {
			t.Errorf("reported %q, want %q", got, reason)
		}
	}
	want(ca.Issue(dir, "three", "127.0.0.1"))
	if got := log.take(); !slices.Equal(got, []string{"cert.pem: "}) {
		t.Errorf("reported %q", got)
	}
}

// An unusable CA stops a start. After a change of the file, it is reported, and the last valid CAs stay.
func TestUnusableAuthorityIsNamed(t *testing.T) {
	ca := testcert.New(t)
	var log reloads
	o := issued(ca, t.TempDir(), "server", "127.0.0.1")
	addr, _ := server(t, serverTLS(t, o))
	c := issued(ca, t.TempDir(), "client")
	c.TrustedCAFile, c.OnReload = filepath.Join(t.TempDir(), "trusted.pem"), log.add
	ca.Trust(c.TrustedCAFile)
	client := clientTLS(t, c)

	const unusable = "-----BEGIN CERTIFICATE-----\nQQ==\n-----END CERTIFICATE-----\n"
	other := must.Get(os.ReadFile(testcert.New(t).File))(t)
	must.OK(t, os.WriteFile(c.TrustedCAFile, append(other, unusable...), 0o600))
	want := c.TrustedCAFile + ": holds an unusable certificate, number 2 in the file (x509: malformed"
	must.Get(echo(addr, client))(t)
	if got := log.take(); len(got) != 1 || !strings.Contains(got[0], want) {
		t.Errorf("reported %q, want %q", got, want)
	}
	if _, err := c.Client(); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

// Server and client use changed authorities for new connections, and keep the open ones.
func TestAuthoritiesAreReloaded(t *testing.T) {
	old, next := testcert.New(t), testcert.New(t)
	trusted := filepath.Join(t.TempDir(), "trusted.pem")
	old.Trust(trusted)
	serverDir, clientDir := t.TempDir(), t.TempDir()
	o, c := issued(old, serverDir, "server", "127.0.0.1"), issued(old, clientDir, "client")
	o.TrustedCAFile, c.TrustedCAFile = trusted, trusted
	addr, rejected := server(t, serverTLS(t, o))
	client := clientTLS(t, c)
	check := func(what string) {
		t.Helper()
		if _, err := echo(addr, client); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	check("the old authority")
	old.Trust(trusted, next)
	check("both authorities")
	next.Issue(serverDir, "server", "127.0.0.1")
	check("a new server certificate")
	next.Issue(clientDir, "client")
	check("new certificates")
	next.Trust(trusted)
	check("the new authority")
	old.Issue(clientDir, "client")
	_, err := echo(addr, client)
	wantRejection(t, rejected, err, "unknown authority")
}

// A resumed session does not skip the check against the authorities.
func TestResumptionChecksAuthorities(t *testing.T) {
	ca, other := testcert.New(t), testcert.New(t)
	trusted := filepath.Join(t.TempDir(), "trusted.pem")
	ca.Trust(trusted)
	o, c := issued(ca, t.TempDir(), "server", "127.0.0.1"), issued(ca, t.TempDir(), "client")
	o.TrustedCAFile, c.TrustedCAFile = trusted, ca.File
	addr, rejected := server(t, serverTLS(t, o))
	cfg, err := clientTLS(t, c).config()
	if err != nil {
		t.Fatal(err)
	}
	cfg.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	try := func() error {
		conn, err := tls.Dial("tcp", addr.String(), cfg)
		if err != nil {
			return err
		}
		defer conn.Close()
		return roundTrip(conn)
	}
	for range 2 {
		if err := try(); err != nil {
			t.Fatal(err)
		}
	}
	other.Trust(trusted)
	wantRejection(t, rejected, try(), "unknown authority")
}

// Both ends close an open connection when the certificate of the other end is revoked. Others stay.
func TestRevocationClosesOpenConnections(t *testing.T) {
	testenv.SkipLong(t)
	ca, other := testcert.New(t), testcert.New(t)
	serverPair, bad, good := ca.Issue(t.TempDir(), "server", "127.0.0.1"), ca.Issue(t.TempDir(), "bad"), ca.Issue(t.TempDir(), "good")
	crl, clientCRL := filepath.Join(t.TempDir(), "crl.pem"), filepath.Join(t.TempDir(), "crl.pem")
	other.Revoke(crl, bad.Serial, good.Serial) // equal serial numbers of another authority
	ca.Revoke(clientCRL)
	s := serverTLS(t, TLSOptions{CertFile: serverPair.CertFile, KeyFile: serverPair.KeyFile, TrustedCAFile: ca.File, CRLFile: crl})
	rejected := make(chan Rejection, 10)
	ln := listen(t, "https", WithTLS(s), WithReject(func(r Rejection) { rejected <- r }))
	defer ln.Close()
	open := func(p testcert.Pair) (client, server net.Conn) {
		plain := transportDial(t, ln.Addr())
		accepted := make(chan net.Conn, 1)
		go func() {
			c, err := ln.Accept()
			if err != nil {
				t.Error(err)
			}
			accepted <- c
		}()
		c, err := clientTLS(t, TLSOptions{CertFile: p.CertFile, KeyFile: p.KeyFile, TrustedCAFile: ca.File, CRLFile: clientCRL}).Handshake(t.Context(), plain, "127.0.0.1")
		if err != nil {
			t.Fatal(err)
		}
		sc := <-accepted
		t.Cleanup(func() { c.Close(); sc.Close() })
		return c, sc
	}
	_, badServer := open(bad)
	goodClient, goodServer := open(good)
	ca.Revoke(crl, bad.Serial)
	if r := <-rejected; !strings.Contains(r.Err.Error(), "is revoked") || r.Certificates[0].Subject.CommonName != "bad" {
		t.Errorf("closed a connection for %v", r.Err)
	}
	if err := readByte(badServer); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the connection with the revoked certificate: %v", err)
	}
	if _, err := goodClient.Write([]byte{'x'}); err != nil {
		t.Error(err)
	}
	if err := readByte(goodServer); err != nil {
		t.Errorf("the other connection: %v", err)
	}
	ca.Revoke(clientCRL, serverPair.Serial)
	if err := readByte(goodClient); !errors.Is(err, net.ErrClosed) {
		t.Errorf("a client of a revoked server: %v", err)
	}
	if len(rejected) > 0 {
		t.Errorf("another connection was refused: %v", <-rejected)
	}
}

// A new connection with a revoked certificate is refused. If the list is lost, the last one applies.
func TestRevocationList(t *testing.T) {
	ca := testcert.New(t)
	bad := ca.Issue(t.TempDir(), "bad")
	good := issued(ca, t.TempDir(), "good")
	good.TrustedCAFile = ca.File
	o := issued(ca, t.TempDir(), "server", "127.0.0.1")
	o.TrustedCAFile, o.CRLFile = ca.File, filepath.Join(t.TempDir(), "crl.pem")
	ca.Revoke(o.CRLFile)
	addr, rejected := server(t, serverTLS(t, o))
	client := clientTLS(t, TLSOptions{CertFile: bad.CertFile, KeyFile: bad.KeyFile, TrustedCAFile: ca.File})
	if _, err := echo(addr, client); err != nil {
		t.Fatal(err)
	}
	ca.Revoke(o.CRLFile, bad.Serial)
	for range 2 {
		_, err := echo(addr, client)
		wantRejection(t, rejected, err, "is revoked")
		if _, err := echo(addr, clientTLS(t, good)); err != nil {
			t.Errorf("another certificate: %v", err)
		}
		if err := os.RemoveAll(o.CRLFile); err != nil {
			t.Fatal(err)
		}
	}
}

// gRPC needs HTTP/2, and credentials are for one end only.
func TestClientCredentialsRefuse(t *testing.T) {
	ca := testcert.New(t)
	o := issued(ca, t.TempDir(), "server", "localhost")
	cfg := serverTLS(t, o).config.Clone()
	cfg.NextProtos = []string{protoHTTP1}
	creds := clientTLS(t, TLSOptions{TrustedCAFile: ca.File, ServerName: "localhost"}).Credentials()
	handshake := func(cfg *tls.Config) error {
		client, srv := net.Pipe()
		defer client.Close()
		done := make(chan struct{})
		go func() { defer close(done); _ = tls.Server(srv, cfg).Handshake(); srv.Close() }()
		defer func() { <-done }()
		_, info, err := creds.ClientHandshake(context.Background(), "elsewhere:1", client)
		if err == nil && info.(credentials.TLSInfo).State.NegotiatedProtocol != protoHTTP2 {
			t.Error("the handshake succeeded without HTTP/2")
		}
		client.Close()
		return err
	}
	cfg.NextProtos = nil
	if err := handshake(cfg); err == nil || !strings.Contains(err.Error(), "HTTP/2") {
		t.Errorf("a server without ALPN: %v", err)
	}
	cfg.NextProtos = []string{protoHTTP2}
	if err := handshake(cfg); err != nil {
		t.Error(err)
	}
	if _, _, err := creds.ServerHandshake(nil); err == nil {
		t.Error("a server used a client's credentials")
	}
}

// A program that starts while files are being replaced waits for the rest of them.
func TestStartDuringReplacement(t *testing.T) {
	ca, dir := testcert.New(t), t.TempDir()
	o := issued(ca, dir, "server", "127.0.0.1")
	key, err := os.ReadFile(o.KeyFile)
	if err != nil {
		t.Fatal(err)
	}
	ca.Issue(dir, "server", "127.0.0.1")
	synctest.Test(t, func(t *testing.T) {
		time.AfterFunc(60*time.Millisecond, func() { ca.Issue(dir, "server", "127.0.0.1") })
		if err := os.WriteFile(o.KeyFile, key, 0o600); err != nil {
			t.Error(err)
		}
		if _, err := o.Server(); err != nil {
			t.Error(err)
		}
	})
}
