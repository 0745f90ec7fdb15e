package clients

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// asUsersRunThem replaces the commands of examples. Java runs the source file, and Python checks
// certificates as it does by default from 3.13 on.
var asUsersRunThem = map[string]string{
	"java": `exec ` + java + ` ` + javaSource + ` "$1"`,
	"python": `exec python3 -c 'import runpy, ssl
def strict(create=ssl.create_default_context, **options):
    context = create(**options)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    return context
ssl.create_default_context = strict
runpy.run_path("../../examples/python/lock.py", run_name="__main__")' "$1"`,
}

// One process with the rights for its prefixes outlasts a renewal and a frozen member, but not a revocation.
func examplesUseCredentials(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	run(t, cluster.Program(t), "secret", "new", secret)
	c := cluster.PrepareWith(t, 3, func(m *cluster.Member) {
		m.ClientURL, m.PeerURL = strings.Replace(m.ClientURL, "http", "https", 1), strings.Replace(m.PeerURL, "http", "https", 1)
	}, "--unsafe-no-fsync", "--secret-file", secret)
	c.Start(t)
	healthy := c.Members[0]
	credentials := func(t *testing.T, args ...string) {
		run(t, cluster.Program(t), slices.Concat([]string{"credentials", "--secret-file", secret, "--endpoints", healthy.ClientURL,
			"--dial-timeout=1m", "--command-timeout=1m"}, args)...)
	}
	admin := filepath.Join(t.TempDir(), "admin")
	credentials(t, "admin", "--role", "root", "--out", admin)
	root := etcdWithCredentials(t, admin, healthy.ClientURL)
	frozen := c.Members[1]
	if s, err := root.Status(t.Context(), frozen.ClientURL); err != nil || s.Leader == s.Header.MemberId {
		frozen = c.Members[2]
	}

	var moving sync.WaitGroup
	cases := newLockCases(t)
	cases.runPortable("folder", func(h *holder, awaitFaults func()) {
		dir := filepath.Join(h.t.TempDir(), "credentials")
		h.lock = h.name + "/" + h.lock // the prefix also has the key of the result
		credentials(h.t, h.name, "--prefix", h.name+"/", "--out", dir)
		h.Client, h.command = root, cmp.Or(asUsersRunThem[h.name], h.command)
		h.env = append(exampleEnv(frozen.ClientURL, strings.TrimPrefix(healthy.ClientURL, "https://")), "COORDD_CREDENTIALS="+dir)
		h.start()
		h.runsUntil(h.hasWritten(1))
		credentials(h.t, h.name, "--out", dir)
		moving.Add(1)
		moved := sync.OnceFunc(moving.Done)
		defer moved()
		awaitFaults()
		h.keepsWriting()
		moved()
		moving.Wait()
		frozen.Resume() // otherwise the process would hope for this member until its deadline
		credentials(h.t, h.name, "--revoke")
		h.expectError("TLS fails with .*bad.certificate|permission denied") // the latter for a call in progress
	})
	defer frozen.Resume()
	cases.finish(frozen.Pause)
}

// etcdWithCredentials returns etcd's client with a folder of credentials.
func etcdWithCredentials(t *testing.T, dir, endpoint string) *clientv3.Client {
	cert, err := tls.LoadX509KeyPair(dir+"/cert.pem", dir+"/key.pem")
	must.OK(t, err)
	ca, err := os.ReadFile(dir + "/ca.pem")
	must.OK(t, err)
	config := &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, TLS: config, Logger: zap.NewNop()})
	must.OK(t, err)
	t.Cleanup(func() { _ = c.Close() }) // the test is over
	return c
}
