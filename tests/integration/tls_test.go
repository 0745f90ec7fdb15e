package integration

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/tests/cluster"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// secured is a cluster whose members require certificates of clients and of each other. All its
// certificates are in the directory dir.
type secured struct {
	*cluster.Cluster
	dir, trusted, revoked string
}

// secure starts a cluster with certificates of ca. Each member may open few files.
func secure(t *testing.T, ca *testcert.Authority) *secured {
	dir := t.TempDir()
	s := &secured{dir: dir, trusted: filepath.Join(dir, "ca.pem"), revoked: filepath.Join(dir, "crl.pem")}
	ca.Trust(s.trusted)
	ca.Revoke(s.revoked)
	s.Cluster = cluster.PrepareWith(t, 3, func(m *cluster.Member) {
		m.ClientURL, m.PeerURL = strings.Replace(m.ClientURL, "http", "https", 1), strings.Replace(m.PeerURL, "http", "https", 1)
		own := s.issue(t, ca, m.Name)
		m.Launch = func(cmd *exec.Cmd) (func(), error) {
			cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", "-c", `ulimit -n 256 && exec "$0" "$@"`}, cmd.Args...)
			for _, prefix := range []string{"--", "--peer-"} {
				cmd.Args = append(cmd.Args, prefix+"cert-file", own.CertFile, prefix+"key-file", own.KeyFile, prefix+"trusted-ca-file", s.trusted, prefix+"client-cert-auth")
			}
			cmd.Args = append(cmd.Args, "--client-crl-file", s.revoked, "--peer-crl-file", s.revoked)
			return func() {}, nil
		}
	}, shortTimeouts...)
	s.Start(t)
	return s
}

// issue writes a new certificate for a member or client, and replaces its old one. The file both.pem
// contains the certificate and the key.
func (s *secured) issue(t *testing.T, ca *testcert.Authority, name string) testcert.Pair {
	t.Helper()
	dir := filepath.Join(s.dir, name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	pair := ca.Issue(dir, name, "127.0.0.1")
	both := append(must.Get(os.ReadFile(pair.CertFile))(t), must.Get(os.ReadFile(pair.KeyFile))(t)...)
	if err := errors.Join(os.WriteFile(filepath.Join(dir, "part"), both, 0o600), os.Rename(filepath.Join(dir, "part"), filepath.Join(dir, "both.pem"))); err != nil {
		t.Fatal(err)
	}
	return pair
}

// files returns the options of a client with the certificate of that name.
func (s *secured) files(name string) transport.TLSOptions {
	both := filepath.Join(s.dir, name, "both.pem")
	return transport.TLSOptions{TrustedCAFile: s.trusted, CertFile: both, KeyFile: both}
}

// native returns a client with the certificate of that name.
func (s *secured) native(t *testing.T, name string, members ...int) *client.Client {
	t.Helper()
	c := must.Get(client.New(s.Endpoints(members...), client.WithTLSFiles(s.files(name))))(t)
	t.Cleanup(func() { _ = c.Close() }) // returns nil
	return c
}

// dial returns an open connection to the first member, with the certificate of that name.
func (s *secured) dial(t *testing.T, name string) net.Conn {
	t.Helper()
	conn := must.Get(net.Dial("tcp", strings.TrimPrefix(s.Members[0].ClientURL, "https://")))(t)
	t.Cleanup(func() { conn.Close() })
	secure := must.Get(must.Get(s.files(name).Client())(t).Handshake(limited(t), conn, "127.0.0.1"))(t)
	if err := health(secure); err != nil {
		t.Fatal(err)
	}
	return secure
}

// health requests /health on an open connection. The answer does not depend on a leader.
func health(conn net.Conn) error {
	if _, err := fmt.Fprintf(conn, "GET /health?serializable=true HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
		return err
	}
	r, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	defer r.Body.Close()
	if r.StatusCode != http.StatusOK {
		return errors.New(r.Status)
	}
	return nil
}

// TestTLSUnderAttackAndChange replaces all certificates and the authority of a cluster under load,
// revokes certificates, and floods the ports with silent clients.
func TestTLSUnderAttackAndChange(t *testing.T) {
	t.Parallel()
	old, next := testcert.New(t), testcert.New(t)
	s := secure(t, old)
	s.replaceAll(t, old, next)
	s.revoke(t, next)
	s.flood(t)
	for _, m := range s.Members {
		if strings.Contains(m.Log(), "bad record MAC") {
			t.Errorf("member %s has lost bytes of a connection", m.Name)
		}
	}
}

// replaceAll replaces all certificates, and then the authority, while clients work. No request may
// fail, and open connections must stay open.
func (s *secured) replaceAll(t *testing.T, old, next *testcert.Authority) {
	s.issue(t, old, "load")
	idle := s.dial(t, "load")
	ctx, stop := context.WithCancel(limited(t))
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	var rounds []*atomic.Int64
	work := func(what string, put func(ctx context.Context, key string) error) {
		n := new(atomic.Int64)
		rounds = append(rounds, n)
		load.Go(func() {
			for ctx.Err() == nil {
				if err := put(ctx, what); err != nil && ctx.Err() == nil {
					t.Errorf("%s, round %d: %v", what, n.Load(), err)
				}
				n.Add(1)
			}
		})
	}
	for i := range s.Members {
		c := s.native(t, "load", i)
		work(fmt.Sprint("open client ", i), func(ctx context.Context, key string) error { _, err := c.Put(ctx, key, ""); return err })
		work(fmt.Sprint("new clients ", i), func(ctx context.Context, key string) error {
			c, err := client.New(s.Endpoints(i), client.WithTLSFiles(s.files("load")))
			if err != nil {
				return err
			}
			defer c.Close()
			_, err = c.Put(ctx, key, "")
			return err
		})
	}
	ca := must.Get(os.ReadFile(s.trusted))(t)
	etcd := clientv3.Config{Endpoints: s.Endpoints(), TLS: &tls.Config{RootCAs: x509.NewCertPool()}}
	etcd.TLS.RootCAs.AppendCertsFromPEM(ca)
	etcd.TLS.Certificates = []tls.Certificate{must.Get(tls.LoadX509KeyPair(s.files("load").CertFile, s.files("load").KeyFile))(t)}
	official := must.Get(clientv3.New(etcd))(t)
	defer official.Close()
	work("etcd's client", func(ctx context.Context, key string) error { _, err := official.Put(ctx, key, ""); return err })
	// goOn waits until all requests that used the files before the last change have ended.
	goOn := func() {
		for i, n := range rounds {
			before := n.Load()
			cluster.Eventually(t, cluster.StartLimit, func() error {
				if n.Load() < before+3 {
					return fmt.Errorf("worker %d makes no progress", i)
				}
				return nil
			})
		}
	}
	reissue := func(ca *testcert.Authority) {
		for _, name := range []string{"m1", "m2", "m3", "load"} {
			s.issue(t, ca, name)
		}
		goOn()
	}
	goOn()
	reissue(old)
	old.Trust(s.trusted, next)
	goOn()
	reissue(next)
	next.Trust(s.trusted)
	goOn()
	stop()
	load.Wait()
	if err := health(idle); err != nil {
		t.Errorf("a connection from before the changes: %v", err)
	}
	// The members that were not restarted accept one that was.
	s.Members[2].Stop()
	s.Members[2].Restart(t)
	if _, err := s.native(t, "load", 2).Get(limited(t), "k"); err != nil {
		t.Errorf("a restarted member: %v", err)
	}
}

// revoke revokes the certificates of a client and of a member. Both lose their open connections.
func (s *secured) revoke(t *testing.T, ca *testcert.Authority) {
	thief, lost := s.issue(t, ca, "thief"), s.issue(t, ca, "m3")
	s.Members[2].Stop()
	s.Members[2].Restart(t) // all its connections use the new certificate
	good, bad := s.dial(t, "load"), s.dial(t, "thief")
	third := s.native(t, "load", 2)
	ca.Revoke(s.revoked, thief.Serial, lost.Serial)
	if err := bad.SetReadDeadline(time.Now().Add(cluster.StartLimit)); err != nil {
		t.Fatal(err)
	}
	if _, err := bad.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the connection of a revoked client is still open: %v", err)
	}
	if err := health(good); err != nil {
		t.Errorf("the connection of another client: %v", err)
	}
	read := func(limit time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		_, err := third.Get(ctx, "k")
		return err
	}
	cluster.Eventually(t, cluster.StartLimit, func() error {
		if read(time.Second) == nil {
			return errors.New("a member with a revoked certificate still takes part")
		}
		if !strings.Contains(s.Members[0].Log()+s.Members[1].Log(), "is revoked") {
			return errors.New("the log does not mention the revoked certificate")
		}
		return nil
	})
	s.issue(t, ca, "m3")
	if err := read(cluster.StartLimit); err != nil {
		t.Errorf("a member with a new certificate: %v", err)
	}
}

// flood opens more connections than a member may have, on both of its ports, and sends nothing. New
// clients and members must still get through.
func (s *secured) flood(t *testing.T) {
	m := s.Members[0]
	for _, url := range []string{m.ClientURL, m.PeerURL} {
		for range 250 {
			conn := must.Get(net.Dial("tcp", strings.TrimPrefix(url, "https://")))(t)
			defer conn.Close()
		}
	}
	if _, err := s.native(t, "load", 0).Put(limited(t), "k", "v"); err != nil {
		t.Errorf("a new client: %v", err)
	}
	s.Members[1].Stop()
	s.Members[1].Restart(t)
	if !strings.Contains(m.Log(), "the limit of open connections is reached") {
		t.Error("the flood did not reach the limit")
	}
}
