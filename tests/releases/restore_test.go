package releases

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// snapshotWithQuota returns a snapshot of the previous release, and its contents.
func snapshotWithQuota(t *testing.T) (path string, want []string) {
	c := cluster.Prepare(t, 1, often)
	m, path := c.Members[0], filepath.Join(t.TempDir(), snapshotFile)
	m.Use(previous.program(t))
	c.Start(t)
	awaitLevel(t, nil, previous.level, m)
	fill(t, c.Etcd(t))
	must.Get(c.Native(t).SetQuota(t.Context(), "key", client.QuotaLimits{Keys: 100}))(t)
	run(t, previous.program(t), "snapshot", "save", path, "--endpoints", m.ClientURL)
	return path, append(contents(t, c.Etcd(t), false), quotasOf(t, m, "")...)
}

// restoreFlags are the choices of a restore that decide the cluster's id.
var restoreFlags = [][]string{nil, {"--revision-digits=14"}, {"--revision-digits=16"}}

// Each release restores one initial member, and the other release starts it.
func TestRestoresOfTwoReleasesFormOneCluster(t *testing.T) {
	t.Parallel()
	snapshot, want := snapshotWithQuota(t)
	programs := []string{previous.program(t), cluster.Program(t)}
	for _, flags := range restoreFlags {
		c := cluster.Prepare(t, 2)
		initial := "--initial-cluster=m1=" + c.Members[0].PeerURL + ",m2=" + c.Members[1].PeerURL
		for i, m := range c.Members {
			settings := []string{"--data-dir", m.Dir, "--name", m.Name, "--initial-advertise-peer-urls", m.PeerURL, initial}
			run(t, programs[i], slices.Concat([]string{"snapshot", "restore", snapshot}, flags, settings)...)
			m.Use(programs[1-i])
		}
		c.Start(t)
		for i, m := range c.Members {
			wantSame(t, append(contents(t, c.Etcd(t, i), false), quotasOf(t, m, "")...), want)
		}
		c.SameHash(t, limit)
		c.Kill()
	}
}
