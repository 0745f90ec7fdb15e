package integration

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/tests/cluster"
)

// A wrong certificate on one machine ends no connection, but status and doctor name it before a restart.
func TestRenewedCertificates(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t)
	c := cluster.PrepareWith(t, 3, func(m *cluster.Member) { m.PeerURL = strings.Replace(m.PeerURL, "http", "https", 1) })
	var dir string // of the last member
	var pair testcert.Pair
	for _, m := range c.Members {
		dir = t.TempDir()
		pair = ca.Issue(dir, "member", "127.0.0.1")
		m.Use(cluster.Program(t), "--unsafe-no-fsync", "--peer-cert-file", pair.CertFile, "--peer-key-file", pair.KeyFile,
			"--peer-trusted-ca-file", ca.File, "--peer-cert-allowed-cn", "member")
	}
	c.Start(t)
	run := func(command string) string {
		return cluster.Run(t, cluster.StartLimit, command, "-w", "json", "--endpoints", c.Members[0].ClientURL).Stdout
	}
	want := func(check string, mayRestart int) {
		t.Helper()
		cluster.Eventually(t, cluster.StartLimit, func() error {
			status, findings := run("status"), run("doctor")
			if strings.Count(status, `"may_restart":true`) != mayRestart || strings.Contains(status, `"healthy"`) != (check == "") ||
				!strings.Contains(status, check) || !strings.Contains(findings, check) {
				return fmt.Errorf("want %q and %d members that may restart:\n%s\n%s", check, mayRestart, status, findings)
			}
			return nil
		})
	}
	want("", 3)

	other := ca.Issue(t.TempDir(), "other", "127.0.0.1") // only a server refuses it, after the handshake
	must.Get(0, os.Rename(other.CertFile, pair.CertFile))(t)
	want("tls-files-invalid", 2)
	must.Get(0, os.Rename(other.KeyFile, pair.KeyFile))(t)
	want("tls-fails", 0)

	ca.Issue(dir, "member", "127.0.0.1")
	want("", 3)
}
