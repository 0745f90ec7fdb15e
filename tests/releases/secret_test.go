package releases

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/secret"
	"github.com/coordd/coordd/tests/cluster"
)

// secretFolder is a folder with the secret of a cluster, and with folders of credentials.
type secretFolder string

func (f secretFolder) path(name string) string { return filepath.Join(string(f), name) }

func (f secretFolder) file() string { return f.path("cluster.secret") }

// flag returns the flag with which members and commands use the secret.
func (f secretFolder) flag() string { return "--secret-file=" + f.file() }

// run runs a command of a program as root.
func (f secretFolder) run(t *testing.T, program string, m *cluster.Member, args ...string) {
	t.Helper()
	run(t, program, append(args, f.flag(), "--endpoints", m.ClientURL, "--dial-timeout=1m", "--command-timeout=1m")...)
}

// rootTLS returns the TLS settings that the current release derives from the secret.
func (f secretFolder) rootTLS(t *testing.T) *tls.Config {
	secure := new(tls.Config)
	(&secret.Dialer{Source: must.Get(secret.Open(f.file(), nil))(t), Port: secret.ClientPort}).Configure(secure)
	return secure
}

// userTLS reads a folder of credentials without code of coordd.
func (f secretFolder) userTLS(t *testing.T, name string) *tls.Config {
	return clientTLS(t, f.path(name+"/ca.pem"), f.path(name+"/cert.pem"), f.path(name+"/key.pem"))
}

// clientTLS returns the TLS settings of a client with a certificate.
func clientTLS(t *testing.T, ca, cert, key string) *tls.Config {
	secure := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{must.Get(tls.LoadX509KeyPair(cert, key))(t)}}
	secure.RootCAs.AppendCertsFromPEM(must.Get(os.ReadFile(ca))(t))
	return secure
}

// useTLS changes the URLs of a member to the schemes with TLS.
func useTLS(m *cluster.Member) {
	m.ClientURL, m.PeerURL = strings.Replace(m.ClientURL, "://", "s://", 1), strings.Replace(m.PeerURL, "://", "s://", 1)
}

// Names of the stored credentials. Both are for the user shop.
const (
	validFolder   = "shop"
	revokedFolder = "revoked"
)

// issue writes or renews credentials of the user shop. They last, because they are stored.
func (f secretFolder) issue(t *testing.T, program string, m *cluster.Member, name string) {
	t.Helper()
	f.run(t, program, m, "credentials", "shop", "--prefix=/shop/", "--valid-for=36500d", "--out", f.path(name))
}

// state returns the keys and leases of a member, and the owners of the leases.
func (f secretFolder) state(t *testing.T, m *cluster.Member) []string {
	t.Helper()
	lines := contents(t, connect(t, f.rootTLS(t), "", m.ClientURL), false)
	c := must.Get(client.New([]string{m.ClientURL}, client.WithSecretFile(f.file())))(t)
	defer c.Close()
	for _, o := range must.Get(c.LeaseOwners(t.Context()))(t) {
		lines = append(lines, fmt.Sprintf("owner %s: %d of %d leases", o.User, o.Leases, o.MaxLeases))
	}
	return lines
}

// write runs a program on the member, and fills the folder. It kills the member at the end.
func (f secretFolder) write(t *testing.T, program string, m *cluster.Member) {
	archive := &archiveFolder{dir: string(f)}
	must.OK(t, os.Mkdir(archive.url(), 0o700))
	run(t, program, "secret", "new", f.file())
	m.Use(program, archive.writing(t, "")...)
	m.Restart(t)
	awaitLog(t, m, "wrote a snapshot to the archive") // so that a restore replays all writes
	root := connect(t, f.rootTLS(t), "", m.ClientURL)
	fill(t, root)
	f.issue(t, program, m, revokedFolder)
	f.run(t, program, m, "credentials", "shop", "--revoke")
	f.issue(t, program, m, validFolder)
	f.run(t, program, m, "lease", "isolate", "shop", "--leases=7")
	shop := connect(t, f.userTLS(t, validFolder), "", m.ClientURL)
	lease := must.Get(shop.Grant(t.Context(), 3600))(t).ID
	last := must.Get(shop.Put(t.Context(), "/shop/open", "yes", clientv3.WithLease(lease)))(t).Header.Revision
	f.run(t, program, m, "snapshot", "save", f.path(snapshotFile))
	archive.awaitRevision(t, program, last)
	must.OK(t, os.WriteFile(f.path(answersFile), must.Get(json.Marshal(f.state(t, m)))(t), 0o600))
	m.Kill()
}

// wantAccepted checks that a member grants the rights of the user shop to credentials, and no others.
func (f secretFolder) wantAccepted(t *testing.T, m *cluster.Member, name string) {
	t.Helper()
	shop := connect(t, f.userTLS(t, name), "", m.ClientURL)
	if kvs := must.Get(shop.Get(t.Context(), "/shop/open"))(t).Kvs; len(kvs) != 1 {
		t.Errorf("%s reads %v", name, kvs)
	}
	if _, err := shop.Put(t.Context(), "other", ""); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("%s: a put without permission: %v", name, err)
	}
	if leases := must.Get(shop.Leases(t.Context()))(t).Leases; len(leases) != 1 {
		t.Errorf("%s is isolated and has one lease, but sees %v", name, leases)
	}
}

// wantRevoked checks that a member refuses credentials.
func (f secretFolder) wantRevoked(t *testing.T, m *cluster.Member, name string) {
	t.Helper()
	cluster.Eventually(t, limit, func() error { // a busy machine may cause another error
		r := cluster.Run(t, limit, "get", "/shop/open", "--credentials", f.path(name), "--endpoints", m.ClientURL, "--dial-timeout=500ms")
		if r.Code == 0 {
			t.Fatalf("the revoked credentials in %s work", name)
		}
		if !strings.Contains(strings.ReplaceAll(r.Stderr, f.path(name), ""), "revoked") {
			return errors.New(r.Stderr)
		}
		return nil
	})
}

// The stored secret and credentials of a release work with its data directory, snapshot and archive.
func TestOldSecretAndCredentials(t *testing.T) {
	t.Parallel()
	for _, r := range since("0.5.0") {
		t.Run(r.number, func(t *testing.T) { oldSecretWorks(t, r) })
	}
}

func oldSecretWorks(t *testing.T, r *release) {
	dir, current := t.TempDir(), cluster.Program(t)
	f, place := secretFolder(dir), storedIn(dir, t.TempDir())
	m := cluster.PrepareWith(t, 1, func(m *cluster.Member) { place(m); useTLS(m) }, often, f.flag()).Members[0]
	if name := r.number + "-secret"; *rewrite {
		f.write(t, r.program(t), m)
		store(t, name, dir)
	} else {
		unpack(t, name, dir)
	}
	var want []string
	must.OK(t, json.Unmarshal(must.Get(os.ReadFile(f.path(answersFile)))(t), &want))
	if owner := "owner shop: 1 of 7 leases"; !slices.Contains(want, owner) {
		t.Fatalf("the answers lack %q: %q", owner, want)
	}
	serves := func(t *testing.T, m *cluster.Member) {
		t.Helper()
		m.Restart(t)
		wantSame(t, f.state(t, m), want)
		f.wantAccepted(t, m, validFolder)
		f.wantRevoked(t, m, revokedFolder)
	}

	archived := snapshotOf(t, "backup", "restore", f.path("archive"))
	for name, snapshot := range map[string]string{"snapshot": f.path(snapshotFile), "backup": archived} {
		t.Run(name, func(t *testing.T) {
			m := cluster.NewMember(t, "restored", f.flag())
			useTLS(m)
			restoreInto(t, current, m, []string{"snapshot", "restore", snapshot})
			serves(t, m)
		})
	}

	m.Use(current, r.hold())
	serves(t, m)
	must.OK(t, os.CopyFS(f.path("copy"), os.DirFS(f.path(validFolder))))
	f.issue(t, current, m, validFolder)
	f.wantAccepted(t, m, validFolder)
	f.wantAccepted(t, m, "copy") // a renewal leaves it valid
	f.run(t, current, m, "credentials", "shop", "--revoke")
	f.wantRevoked(t, m, "copy")
	f.issue(t, current, m, validFolder)
	m.Stop()

	if r == previous {
		t.Run("way back", func(t *testing.T) {
			m.Use(r.program(t))
			serves(t, m)
		})
	}
}
