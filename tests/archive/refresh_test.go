package archive

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// snapshotOf writes a value to a cluster, and returns the path of a snapshot with it.
func snapshotOf(t *testing.T, c *cluster.Cluster, value string) string {
	path, at := filepath.Join(t.TempDir(), "snapshot.db"), "--endpoints="+c.Members[0].ClientURL
	run(t, nil, "put", "k", value, at)
	run(t, nil, "snapshot", "save", path, at)
	return path
}

// restoreAlone restores a snapshot as a cluster of one member, and starts it.
func restoreAlone(t *testing.T, m *cluster.Member, snapshot string) *cluster.Cluster {
	restoreSnapshot(t, m, snapshot)
	m.Restart(t)
	return &cluster.Cluster{Members: []*cluster.Member{m}}
}

// Staging is killed before each refresh. Before the last one, production is restored, so that one needs a choice.
func TestRefreshOfStaging(t *testing.T) {
	t.Parallel()
	dir, production := t.TempDir(), cluster.New(t, 1)
	first, second := snapshotOf(t, production, "first"), snapshotOf(t, production, "second")
	wipe(t, production.Members...)
	third := snapshotOf(t, restoreAlone(t, production.Members[0], second), "third")
	production.Kill()

	staging := joined(t, "--backup-url", dir)
	for night, snapshot := range []string{first, second, third} {
		wipe(t, staging.Members...)
		restoreAll(t, staging, snapshot)
		staging.Start(t)
		run(t, nil, "put", "night", fmt.Sprint(night), "--endpoints", staging.Members[0].ClientURL)
		leader := awaitArchived(t, staging)
		if snapshot == third {
			refused(t, "several clusters in the archive have a newest state", "backup", "verify", dir, "--latest")
			periods := list(t, dir).Periods
			run(t, nil, "backup", "choose", dir, "--position", periods[len(periods)-1].Position)
			// A start checks the archive at once.
			staging.Kill()
			staging.Start(t)
			leader = awaitArchived(t, staging)
		}
		run(t, nil, "backup", "verify", dir, "--latest")
		awaitOutput(t, "is healthy", "status", "--endpoints", leader.ClientURL)
	}
}

func TestCopiesSideBySide(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	dir, production := t.TempDir(), cluster.New(t, 1)
	snapshot := snapshotOf(t, production, "v")
	production.Kill()
	earlier := restoreAlone(t, cluster.NewMember(t, "m", "--backup-url", dir), snapshot)
	awaitArchived(t, earlier)
	awaitArchived(t, restoreAlone(t, cluster.NewMember(t, "m", "--backup-url", dir), snapshot))
	run(t, nil, "put", "k", "late", "--endpoints", earlier.Members[0].ClientURL)
	awaitArchived(t, earlier)
	refused(t, "several clusters in the archive have a newest state", "backup", "verify", dir, "--latest")
}
