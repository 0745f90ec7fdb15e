package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/dial"
)

func read(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestSelfSigned(t *testing.T) {
	dir, now := filepath.Join(t.TempDir(), "fixtures", "client"), time.Now()
	hosts := []string{"127.0.0.1", "localhost"}
	o, err := SelfSigned(dir, hosts, time.Hour, now)
	if err != nil {
		t.Fatal(err)
	}
	addr, _ := server(t, serverTLS(t, o))
	for name, client := range map[string]TLSOptions{
		"blind":    {InsecureSkipVerify: true},
		"trusting": {TrustedCAFile: o.CertFile},
		"itself":   o,
	} {
		if _, err := echo(addr, clientTLS(t, client)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if info, err := os.Stat(o.KeyFile); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the key has mode %v, %v", info.Mode(), err)
	}

	cert, key := read(t, o.CertFile), read(t, o.KeyFile)
	again := func(hosts []string, now time.Time) string {
		t.Helper()
		if _, err := SelfSigned(dir, hosts, time.Hour, now); err != nil {
			t.Fatal(err)
		}
		if read(t, o.KeyFile) != key {
			t.Error("the key changed")
		}
		if _, err := o.Server(); err != nil {
			t.Errorf("what was made cannot be used: %v", err)
		}
		return read(t, o.CertFile)
	}
	if again(hosts, now) != cert || again(hosts[:1], now.Add(time.Minute)) != cert {
		t.Error("a certificate that is still good was replaced")
	}
	expired := again(hosts, now.Add(2*time.Hour))
	if expired == cert {
		t.Error("an expired certificate was kept")
	}
	if again([]string{"10.0.0.1"}, now.Add(2*time.Hour)) == expired {
		t.Error("a certificate for other hosts was kept")
	}
	if err := os.WriteFile(o.CertFile, []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	again(hosts, now)
}

// The power fails at each change of a file. The next start has a pair, and keeps one that was complete.
func TestSelfSignedSurvivesPowerCut(t *testing.T) {
	const dir, changes = "/data/fixtures/peer", simfs.OpCreate | simfs.OpWrite | simfs.OpSync | simfs.OpSyncDir | simfs.OpRename
	hosts, now := []string{"localhost"}, time.Now()
	for step, cut := 0, true; cut; step++ {
		disk, plan := simfs.NewMem(), new(simfs.Plan)
		plan.Add(simfs.Fault{Op: changes, After: step, Err: syscall.EROFS})
		_, err := ensurePair(simfs.WithFaults(disk, plan), dir, hosts, time.Hour, now)
		cut, disk = err != nil, disk.Crash(nil)
		if key, err := readPEM(disk, dir+"/key.pem"); err == nil && !strings.Contains(string(key), "-----END") {
			t.Errorf("after step %d, the key is %q", step, key)
		}
		if renewed, err := ensurePair(disk, dir, hosts, time.Hour, now); err != nil || renewed && !cut {
			t.Errorf("after step %d: renewed %t, %v", step, renewed, err)
		}
	}
}

// A key that an earlier release has left incomplete is replaced, together with its certificate.
func TestSelfSignedReplacesTornKey(t *testing.T) {
	dir := t.TempDir()
	o := must.Get(SelfSigned(dir, []string{"localhost"}, time.Hour, time.Now()))(t)
	key := read(t, o.KeyFile)
	zeros := strings.Repeat("\x00", len(key))
	for _, content := range []string{"", zeros, key[:10], key[:100], key[:100] + zeros[100:], key[:len(key)-5]} {
		must.OK(t, os.WriteFile(o.KeyFile, []byte(content), 0o600))
		must.Get(SelfSigned(dir, []string{"localhost"}, time.Hour, time.Now()))(t)
		must.Get(o.Server())(t)
	}
}

func TestSelfSignedRefuses(t *testing.T) {
	dir := t.TempDir()
	if _, err := SelfSigned(dir, nil, time.Hour, time.Now()); err == nil {
		t.Error("no hosts passed")
	}
	if err := os.WriteFile(filepath.Join(dir, "key.pem"), []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := SelfSigned(dir, []string{"localhost"}, time.Hour, time.Now())
	if err == nil || !strings.Contains(err.Error(), "key.pem") || read(t, filepath.Join(dir, "key.pem")) != "mine" {
		t.Errorf("a foreign key file: %v", err)
	}
	blocked := filepath.Join(dir, "key.pem", "below")
	if _, err := SelfSigned(blocked, []string{"localhost"}, time.Hour, time.Now()); err == nil || !strings.Contains(err.Error(), blocked[:len(blocked)-6]) {
		t.Errorf("an impossible folder: %v", err)
	}
}

func TestClientSAN(t *testing.T) {
	testenv.SkipLong(t)
	ca := testcert.New(t)
	o := issued(ca, t.TempDir(), "server", "127.0.0.1")
	o.TrustedCAFile = ca.File
	addr, rejected := server(t, serverTLS(t, o), WithClientSAN(true))
	for _, c := range []struct {
		hosts []string
		good  bool
	}{{nil, true}, {[]string{"10.9.8.7", "127.0.0.1"}, true}, {[]string{"localhost"}, true}, {[]string{"10.9.8.7"}, false}} {
		client := issued(ca, t.TempDir(), "member", c.hosts...)
		client.TrustedCAFile = ca.File
		_, err := echo(addr, clientTLS(t, client))
		switch {
		case !c.good:
			wantRejection(t, rejected, err, "connects from 127.0.0.1")
		case err != nil:
			t.Errorf("%v: %v", c.hosts, err)
		}
	}
}

// A Unix socket has no address to compare, and a name that cannot be resolved does not match.
func TestSANWithoutAddress(t *testing.T) {
	cert := &x509.Certificate{DNSNames: []string{"*.example.com"}, IPAddresses: []net.IP{net.IPv4(10, 0, 0, 1)}}
	if err := checkSAN(t.Context(), new(dial.Names), cert, &net.UnixAddr{Name: "x"}); err != nil {
		t.Error(err)
	}
	// No look-up leaves this machine.
	r := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }}
	if err := checkSAN(t.Context(), &dial.Names{Resolver: r}, cert, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}); err == nil {
		t.Error("a foreign address passed")
	}
}

func FuzzParseRevoked(f *testing.F) {
	ca := testcert.New(f)
	file := filepath.Join(f.TempDir(), "crl.pem")
	ca.Revoke(file, big.NewInt(7))
	content, err := os.ReadFile(file)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(content)
	f.Add(bytes.Repeat(content, 2))
	f.Add([]byte{0x30, 0x80})
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := parseRevoked(b)
		if (r == nil) != (err != nil) {
			t.Errorf("%v with %v", r, err)
		}
	})
}

func BenchmarkHandshake(b *testing.B) {
	ca := testcert.New(b)
	served := serverTLS(b, issued(ca, b.TempDir(), "server", "127.0.0.1"))
	client := clientTLS(b, TLSOptions{TrustedCAFile: ca.File})
	for b.Loop() {
		c, s := net.Pipe()
		done := make(chan error, 1)
		go func() { done <- tls.Server(s, served.config).Handshake() }()
		if _, err := client.Handshake(b.Context(), c, "127.0.0.1"); err != nil {
			b.Fatal(err)
		}
		if err := <-done; err != nil {
			b.Fatal(err)
		}
		c.Close()
		s.Close()
	}
}

func TestSelfSignedWithAWrongClock(t *testing.T) {
	dir, hosts, now := t.TempDir(), []string{"localhost"}, time.Now()
	start := func(at time.Time) string {
		return read(t, must.Get(SelfSigned(dir, hosts, time.Hour, at))(t).CertFile)
	}
	if cert := start(now); start(time.Unix(60, 0)) != cert {
		t.Error("a clock that is behind has replaced the certificate")
	}
	if cert := start(now.AddDate(8, 0, 0)); start(now) != cert {
		t.Error("the certificate from a clock that was ahead is invalid after the correction")
	}
}
