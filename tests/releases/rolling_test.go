package releases

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/tests/cluster"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// secured starts three members that require certificates, and returns the TLS settings for clients.
func secured(t *testing.T, program string) (*cluster.Cluster, *tls.Config) {
	ca := testcert.New(t)
	pair := ca.Issue(t.TempDir(), "member", "127.0.0.1")
	// The log is so short that a member which was down needs a snapshot, also from another release.
	args := []string{often, "--bcrypt-cost=4", "--snapshot-count=20", "--snapshot-catchup-entries=10"}
	for _, prefix := range []string{"--", "--peer-"} {
		args = append(args, prefix+"cert-file", pair.CertFile, prefix+"key-file", pair.KeyFile, prefix+"trusted-ca-file", ca.File, prefix+"client-cert-auth")
	}
	c := cluster.PrepareWith(t, 3, func(m *cluster.Member) {
		m.ClientURL, m.PeerURL = strings.Replace(m.ClientURL, "http", "https", 1), strings.Replace(m.PeerURL, "http", "https", 1)
		m.Use(program)
	}, args...)
	c.Start(t)
	secure := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{must.Get(tls.LoadX509KeyPair(pair.CertFile, pair.KeyFile))(t)}}
	secure.RootCAs.AppendCertsFromPEM(must.Get(os.ReadFile(ca.File))(t))
	return c, secure
}

func TestRollingUpgradeAndRollback(t *testing.T) { eachRolling(t, upgradeAndRollBack) }

func upgradeAndRollBack(t *testing.T, r *release) {
	old, current := r.program(t), cluster.Program(t)
	c, secure := secured(t, old)
	addUsers(t, connect(t, secure, "", c.Members[0].ClientURL))
	app := func() *clientv3.Client { return connect(t, secure, "app", c.Endpoints()...) }
	w := startWork(t, app)
	replace := func(level, program string, args ...string) {
		t.Helper()
		for i, m := range c.Members {
			awaitLevel(t, secure, r.level, c.Members...)
			wantNoDifference(t, m)
			if i == 1 {
				m.Kill()
			} else if state := m.Stop(); !state.Success() && state.Exited() {
				t.Fatalf("%s: %v", m.Name, state)
			}
			w.awaitProgress(t)
			m.Use(program, args...)
			m.Restart(t)
			w.awaitProgress(t)
			t.Logf("%s runs %s %v; received a snapshot: %t", m.Name, program, args, strings.Contains(m.Log(), "applied snapshot"))
		}
		awaitLevel(t, secure, level, c.Members...)
	}
	replace(r.level, current, r.hold())
	replace(r.level, old)
	replace(newest, current)
	w.awaitProgress(t)
	last := w.verify(t, app())

	hashes := map[uint32]bool{}
	for _, m := range c.Members {
		if _, err := connect(t, secure, "app", m.ClientURL).Put(t.Context(), "z", ""); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Errorf("a put without permission at %s: %v", m.Name, err)
		}
		hashes[must.Get(connect(t, secure, "root", m.ClientURL).HashKV(t.Context(), m.ClientURL, last))(t).Hash] = true
		wantNoDifference(t, m)
	}
	if len(hashes) != 1 {
		t.Errorf("the members have the hashes %v", hashes)
	}
}

// wantNoDifference checks that a member has found no different data, which a repair would hide.
func wantNoDifference(t *testing.T, m *cluster.Member) {
	t.Helper()
	for line := range strings.Lines(m.Log()) {
		if strings.Contains(line, "differ") || strings.Contains(line, "CORRUPT") {
			t.Errorf("%s: %s", m.Name, line)
		}
	}
}
