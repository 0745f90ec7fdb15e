package releases

import (
	"crypto/tls"
	"errors"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/tests/cluster"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// shortLog makes the log so short that a member which was down needs a snapshot, also from another release.
var shortLog = []string{often, "--bcrypt-cost=4", "--snapshot-count=20", "--snapshot-catchup-entries=10"}

// secured is a cluster of three members with mutual TLS. The user app may use the keys below "z".
type secured struct {
	*cluster.Cluster
	tls     *tls.Config // for requests without a user
	connect func(user string, endpoints ...string) *clientv3.Client
}

// startSecured starts three members of a program with TLS.
func startSecured(t *testing.T, program string, args ...string) *cluster.Cluster {
	c := cluster.PrepareWith(t, 3, func(m *cluster.Member) { useTLS(m); m.Use(program) }, append(args, shortLog...)...)
	c.Start(t)
	return c
}

// withCertificates starts members that require certificates of a separate authority, and passwords.
func withCertificates(t *testing.T, program string) secured {
	ca := testcert.New(t)
	pair := ca.Issue(t.TempDir(), "member", "127.0.0.1")
	var args []string
	for _, prefix := range []string{"--", "--peer-"} {
		args = append(args, prefix+"cert-file", pair.CertFile, prefix+"key-file", pair.KeyFile, prefix+"trusted-ca-file", ca.File, prefix+"client-cert-auth")
	}
	c, secure := startSecured(t, program, args...), clientTLS(t, ca.File, pair.CertFile, pair.KeyFile)
	addUsers(t, connect(t, secure, "", c.Members[0].ClientURL))
	return secured{c, secure, func(user string, endpoints ...string) *clientv3.Client { return connect(t, secure, user, endpoints...) }}
}

// withSecret starts members with a secret. The program makes the secret and the credentials.
func withSecret(t *testing.T, program string) secured {
	f := secretFolder(t.TempDir())
	run(t, program, "secret", "new", f.file())
	c := startSecured(t, program, f.flag())
	users := map[string]*tls.Config{"root": f.rootTLS(t)}
	root := connect(t, users["root"], "", c.Members[0].ClientURL)
	must.Get(root.RoleAdd(t.Context(), "app"))(t)
	must.Get(root.RoleGrantPermission(t.Context(), "app", "\x00", "z", clientv3.PermissionType(clientv3.PermReadWrite)))(t)
	f.run(t, program, c.Members[0], "credentials", "app", "--role=app", "--out", f.path("app"))
	users["app"] = f.userTLS(t, "app")
	return secured{c, users["root"], func(user string, endpoints ...string) *clientv3.Client {
		return connect(t, users[user], "", endpoints...)
	}}
}

func TestRollingUpgradeAndRollback(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T, string) secured{"secret": withSecret, "certificates": withCertificates} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			upgradeAndRollBack(t, previous, start(t, previous.program(t)))
		})
	}
}

func upgradeAndRollBack(t *testing.T, r *release, c secured) {
	old, current := r.program(t), cluster.Program(t)
	app := func() *clientv3.Client { return c.connect("app", c.Endpoints()...) }
	w := startWork(t, app)
	replace := func(level, program string, args ...string) {
		t.Helper()
		for i, m := range c.Members {
			awaitLevel(t, c.tls, r.level, c.Members...)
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
		awaitLevel(t, c.tls, level, c.Members...)
	}
	replace(r.level, current, r.hold())
	replace(r.level, old)
	if r.level != newest { // without a level to raise, this repeats the first round
		replace(newest, current)
	}
	w.awaitProgress(t)
	last := w.verify(t, app())

	hashes := map[uint32]bool{}
	for _, m := range c.Members {
		if _, err := c.connect("app", m.ClientURL).Put(t.Context(), "z", ""); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Errorf("a put without permission at %s: %v", m.Name, err)
		}
		hashes[must.Get(c.connect("root", m.ClientURL).HashKV(t.Context(), m.ClientURL, last))(t).Hash] = true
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
