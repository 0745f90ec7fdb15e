//go:build linux

package soak

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/history"
	"github.com/coordd/coordd/tests/hosts"
)

// archive is the encrypted backup of the cluster.
type archive struct {
	dir          string
	identityFile string
	recipient    string
}

func newArchive(t *testing.T) archive {
	identity := must.Get(age.GenerateHybridIdentity())(t)
	a := archive{
		dir:          t.TempDir(),
		identityFile: filepath.Join(t.TempDir(), "identity.txt"),
		recipient:    identity.Recipient().String(),
	}
	must.OK(t, os.WriteFile(a.identityFile, []byte(identity.String()), 0o600))
	return a
}

// run runs a command of coordd backup.
func (a archive) run(t *testing.T, command string, flags ...string) error {
	args := append([]string{"backup", command, a.dir, "--identity-file", a.identityFile}, flags...)
	if r := cluster.Run(t, 5*hosts.ResumeLimit, args...); r.Code != 0 {
		return errors.New(r.Stdout + r.Stderr)
	}
	return nil
}

// checkRestore kills the cluster, restores its newest state, and compares the keys with those of the load.
func (a archive) checkRestore(t *testing.T, d *hosts.Deployment, load *hosts.Load) {
	rev, want := load.Keys()
	snapshot := filepath.Join(t.TempDir(), "archived.db")
	// Uploads lag behind the writes.
	cluster.Eventually(t, hosts.ResumeLimit, func() error {
		return a.run(t, "restore", "--rev", fmt.Sprint(rev), "--to-snapshot", snapshot)
	})
	d.Site.Cluster.Kill()
	must.OK(t, a.run(t, "verify"))

	m := cluster.NewMember(t, "restored", "--secret-file", d.SecretFile)
	m.ClientURL = strings.Replace(m.ClientURL, "http:", "https:", 1)
	m.PeerURL = strings.Replace(m.PeerURL, "http:", "https:", 1)
	must.OK(t, a.run(t, "restore", "--to-snapshot", snapshot))
	restore := append([]string{"snapshot", "restore", snapshot, "--keep-revisions", "--"}, m.Args()...)
	if r := cluster.Run(t, 5*hosts.ResumeLimit, restore...); r.Code != 0 {
		t.Fatalf("snapshot restore: %+v", r)
	}
	m.Restart(t)
	c := must.Get(client.New([]string{m.ClientURL}, client.WithSecretFile(d.SecretFile)))(t)
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), hosts.ResumeLimit)
	defer cancel()
	// Leases may have expired since rev.
	restored := must.Get(c.Get(ctx, "", client.WithPrefix(), client.WithRev(rev)))(t).Kvs
	if len(restored) != len(want) {
		t.Errorf("the restore has %d keys instead of %d", len(restored), len(want))
	}
	for _, kv := range restored {
		got := history.Pair{
			Value:   string(kv.Value),
			Create:  kv.CreateRevision,
			Mod:     kv.ModRevision,
			Version: kv.Version,
			Lease:   kv.Lease,
		}
		if got != want[string(kv.Key)] {
			t.Errorf("the restore has %s as %+v instead of %+v", kv.Key, got, want[string(kv.Key)])
		}
	}
	t.Logf("compared %d restored keys at revision %d", len(restored), rev)
}
