package recovery

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/tests/cluster"
)

// secured is a cluster of three members with mutual TLS and authentication.
type secured struct {
	*cluster.Cluster
	tls   *tls.Config
	flags []string // for commands of root
}

func startSecured(t *testing.T) secured {
	ca := testcert.New(t)
	pair := ca.Issue(t.TempDir(), "member", "127.0.0.1")
	args := []string{"--bcrypt-cost=4"}
	for _, prefix := range []string{"--", "--peer-"} {
		args = append(args, prefix+"cert-file", pair.CertFile, prefix+"key-file", pair.KeyFile, prefix+"trusted-ca-file", ca.File, prefix+"client-cert-auth")
	}
	s := secured{
		Cluster: cluster.PrepareWith(t, 3, func(m *cluster.Member) {
			m.ClientURL, m.PeerURL = strings.Replace(m.ClientURL, "http", "https", 1), strings.Replace(m.PeerURL, "http", "https", 1)
		}, args...),
		tls:   &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{must.Get(tls.LoadX509KeyPair(pair.CertFile, pair.KeyFile))(t)}},
		flags: []string{"--cacert", ca.File, "--cert", pair.CertFile, "--key", pair.KeyFile, "--user=root:secret"},
	}
	s.tls.RootCAs.AppendCertsFromPEM(must.Get(os.ReadFile(ca.File))(t))
	s.Start(t)
	c := s.login(t, s.Members[0], "root")
	must.Get(c.UserAdd(t.Context(), "root", "secret"))(t)
	must.Get(c.UserAdd(t.Context(), "ann", "secret"))(t)
	must.Get(c.UserGrantRole(t.Context(), "root", "root"))(t)
	must.Get(c.AuthEnable(t.Context()))(t)
	return s
}

func (s secured) login(t *testing.T, m *cluster.Member, user string) *clientv3.Client {
	t.Helper()
	c := must.Get(clientv3.New(clientv3.Config{Endpoints: []string{m.ClientURL}, TLS: s.tls, Username: user, Password: "secret", DialTimeout: limit}))(t)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// With TLS and authentication, each way to recover keeps keys, leases and rights, raises the revision, and lets
// another member join.
func TestSecuredRecovery(t *testing.T) {
	for name, repair := range map[string]func(t *testing.T, m *cluster.Member, backup string){
		"rebuild": func(t *testing.T, m *cluster.Member, _ string) { rebuild(t, m) },
		"force":   func(t *testing.T, m *cluster.Member, _ string) { m.Use(cluster.Program(t), "--force-new-cluster") },
		"restore": func(t *testing.T, m *cluster.Member, backup string) {
			m.Dir = t.TempDir()
			run(t, append([]string{"snapshot", "restore", backup}, founder(m)...)...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, ctx := startSecured(t), t.Context()
			first, second := s.Members[0], s.Members[1]
			c := s.login(t, first, "root")
			lease := must.Get(c.Grant(ctx, 1000))(t).ID
			last := must.Get(c.Put(ctx, "k", "v", clientv3.WithLease(lease)))(t).Header.Revision
			backup := save(t, first, s.flags...)
			s.Kill()
			repair(t, first, backup)
			first.Restart(t)

			must.Get(s.login(t, first, "root").MemberAdd(ctx, []string{second.PeerURL}))(t)
			second.Dir = t.TempDir()
			second.Use(cluster.Program(t), "--initial-cluster-state=existing", "--initial-cluster=m1="+first.PeerURL+",m2="+second.PeerURL)
			second.Restart(t)
			cluster.Eventually(t, limit, func() error { // a learner accepts no login
				if r := cluster.Run(t, limit, append([]string{"get", "k", "--endpoints", second.ClientURL}, s.flags...)...); r.Code != 0 {
					return errors.New(r.Stderr)
				}
				return nil
			})
			for _, m := range s.Members[:2] {
				c := s.login(t, m, "root")
				got, ttl := must.Get(c.Get(ctx, "k"))(t), must.Get(c.TimeToLive(ctx, lease, clientv3.WithAttachedKeys()))(t)
				if got.Count != 1 || got.Header.Revision <= last || len(ttl.Keys) != 1 {
					t.Errorf("%s has %v and the lease %v after revision %d", m.Name, got, ttl, last)
				}
				if _, err := s.login(t, m, "ann").Put(ctx, "k", "x"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
					t.Errorf("a write without permission on %s returns %v", m.Name, err)
				}
			}
		})
	}
}
