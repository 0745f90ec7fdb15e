package releases

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	password = "secret"
	often    = "--downgrade-check-time=100ms" // a level that is not held rises at once
)

// connect returns a client. user is empty without authentication, and secure is nil without TLS.
func connect(t *testing.T, secure *tls.Config, user string, endpoints ...string) *clientv3.Client {
	t.Helper()
	cfg := clientv3.Config{Endpoints: endpoints, TLS: secure, DialTimeout: limit, Logger: zap.NewNop()}
	if user != "" {
		cfg.Username, cfg.Password = user, password
	}
	c := must.Get(clientv3.New(cfg))(t)
	t.Cleanup(func() { _ = c.Close() }) // the members may be gone
	return c
}

// addUsers enables authentication. The user app may use the keys below "z".
func addUsers(t *testing.T, c *clientv3.Client) {
	t.Helper()
	ctx := t.Context()
	for _, name := range []string{"root", "app"} {
		must.Get(c.UserAdd(ctx, name, password))(t)
		must.Get(c.RoleAdd(ctx, name))(t)
		must.Get(c.UserGrantRole(ctx, name, name))(t)
	}
	must.Get(c.RoleGrantPermission(ctx, "app", "\x00", "z", clientv3.PermissionType(clientv3.PermReadWrite)))(t)
	must.Get(c.AuthEnable(ctx))(t)
}

// awaitLevel waits until the members report a format level.
func awaitLevel(t *testing.T, secure *tls.Config, want string, members ...*cluster.Member) {
	t.Helper()
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}, Timeout: limit}
	for _, m := range members {
		cluster.Eventually(t, limit, func() error {
			resp, err := web.Get(m.ClientURL + "/version")
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			var v map[string]string
			if err := json.NewDecoder(resp.Body).Decode(&v); err != nil || cmp.Or(v["format_level"], "1") != want {
				return fmt.Errorf("%s answers %v (%v), want level %s", m.Name, v, err, want)
			}
			return nil
		})
	}
}

// awaitLog waits until the log of a member contains a text.
func awaitLog(t *testing.T, m *cluster.Member, text string) {
	t.Helper()
	cluster.Eventually(t, limit, func() error {
		if !strings.Contains(m.Log(), text) {
			return fmt.Errorf("the log of %s lacks %q", m.Name, text)
		}
		return nil
	})
}

// restored returns a member that is not started, and whose data the current release has restored.
func restored(t *testing.T, snapshot string, flags ...string) *cluster.Member {
	t.Helper()
	m := cluster.NewMember(t, "restored")
	restoreInto(t, cluster.Program(t), m, append([]string{"snapshot", "restore", snapshot}, flags...))
	return m
}

// snapshotOf runs a command line of backup restore with the current release, and returns the snapshot that it writes.
func snapshotOf(t *testing.T, command ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), snapshotFile)
	run(t, cluster.Program(t), append(command, "--to-snapshot", path)...)
	return path
}

// restoreInto runs a command line of snapshot restore with a program, to create the data of a member.
func restoreInto(t *testing.T, program string, m *cluster.Member, command []string) {
	t.Helper()
	run(t, program, append(command, "--data-dir", m.Dir, "--name", m.Name,
		"--initial-cluster", m.Name+"="+m.PeerURL, "--initial-advertise-peer-urls", m.PeerURL)...)
}
