package releases

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/coordd/coordd/apply"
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

// --keep-format-level needs no new format: the previous release starts such members with the chosen clock.
func TestPreviousReleaseUsesTheChosenClock(t *testing.T) {
	t.Parallel()
	snapshot, want := snapshotWithQuota(t)
	for _, clock := range []apply.Clock{apply.ShortClock, apply.LongClock} {
		c := cluster.Prepare(t, 2)
		for _, m := range c.Members {
			run(t, cluster.Program(t), "snapshot", "restore", snapshot, "--revision-clock", string(clock), "--keep-format-level",
				"--data-dir", m.Dir, "--name", m.Name, "--initial-advertise-peer-urls", m.PeerURL,
				"--initial-cluster", "m1="+c.Members[0].PeerURL+",m2="+c.Members[1].PeerURL)
			m.Use(previous.program(t))
		}
		earliest := clock.At(time.Now())
		c.Start(t)
		for i, m := range c.Members {
			wantSame(t, append(contents(t, c.Etcd(t, i), false), quotasOf(t, m, "")...), want)
		}
		if got, latest := c.SameHash(t, limit), clock.At(time.Now()); got < earliest || got > latest {
			t.Errorf("the revision is %d, but the %s clock went from %d to %d", got, clock, earliest, latest)
		}
		c.Kill()
	}
}

// Founders may be restored by different releases. They form one cluster only if their data are equal.
func TestRestoresAgreeAboutTheCluster(t *testing.T) {
	snapshot, _ := snapshotWithQuota(t)
	archive, _ := previous.storedArchive(t, archiveKinds[0])
	for _, command := range [][]string{{"snapshot", "restore", snapshot, "-w", "json"}, archive.command("restore", "")} {
		id := func(program string, flags ...string) string {
			var out map[string]json.RawMessage
			text := run(t, program, slices.Concat(command, flags, []string{"--revision-clock=long", "--data-dir", t.TempDir()})...)
			must.OK(t, json.Unmarshal([]byte(text), &out))
			return string(out["cluster_id"])
		}
		old, lowered, kept := id(previous.program(t)), id(cluster.Program(t)), id(cluster.Program(t), "--keep-format-level")
		if lowered != old || kept == old {
			t.Errorf("%q: cluster %s with the previous release, %s now, and %s with --keep-format-level", command, old, lowered, kept)
		}
	}
}
