package archive

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/tests/cluster"
)

// archivedSnapshot writes a state of an archive to a snapshot file, and returns its path and its revision.
func archivedSnapshot(t *testing.T, url string, flags ...string) (path string, revision int64) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "archived.db")
	var printed struct{ Revision int64 }
	run(t, &printed, slices.Concat([]string{"backup", "restore", url, "--to-snapshot", path}, flags)...)
	return path, printed.Revision
}

// restoreSnapshot gives m the data of a snapshot, as a cluster of one unless the flags list more members.
func restoreSnapshot(t *testing.T, m *cluster.Member, snapshot string, flags ...string) {
	t.Helper()
	run(t, nil, slices.Concat([]string{"snapshot", "restore", snapshot, "--data-dir", m.Dir, "--name", m.Name,
		"--initial-advertise-peer-urls", m.PeerURL}, flags)...)
}

// restoreArchive gives m a state of an archive, as a cluster of one. Unlike a rebuild, it asks no other member.
func restoreArchive(t *testing.T, m *cluster.Member, url string, flags ...string) {
	t.Helper()
	snapshot, _ := archivedSnapshot(t, url, flags...)
	restoreSnapshot(t, m, snapshot)
}

// restoreAll gives all members of c the data of a snapshot, as one cluster.
func restoreAll(t *testing.T, c *cluster.Cluster, snapshot string, flags ...string) {
	t.Helper()
	var members []string
	for _, m := range c.Members {
		members = append(members, m.Name+"="+m.PeerURL)
	}
	for _, m := range c.Members {
		restoreSnapshot(t, m, snapshot, append(flags, "--initial-cluster", strings.Join(members, ","))...)
	}
}
