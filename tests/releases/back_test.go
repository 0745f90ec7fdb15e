package releases

import (
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// The previous release opens data directories and a snapshot that only the current release has written.
// One member has stopped cleanly after a defragmentation, and the others were killed.
func TestPreviousReleaseOpensNewData(t *testing.T) {
	t.Parallel()
	old, current := previous.program(t), cluster.Program(t)
	c := cluster.Prepare(t, 3, often, "--bcrypt-cost=4")
	for _, m := range c.Members {
		m.Use(current, previous.hold())
	}
	c.Start(t)
	awaitLevel(t, nil, previous.level, c.Members...)
	first := c.Members[0]
	fill(t, c.Etcd(t))
	addUsers(t, c.Etcd(t, 0))
	client := connect(t, nil, "root", first.ClientURL)
	must.Get(client.Defragment(t.Context(), first.ClientURL))(t)
	snapshot, inSnapshot := filepath.Join(t.TempDir(), snapshotFile), contents(t, client, false)
	run(t, current, "snapshot", "save", snapshot, "--endpoints", first.ClientURL, "--user", "root:"+password)
	last := must.Get(client.Put(t.Context(), "after the snapshot", "v"))(t).Header.Revision
	want, hash := contents(t, client, true), must.Get(client.HashKV(t.Context(), first.ClientURL, last))(t).Hash
	first.Stop()
	c.Kill()

	for _, m := range c.Members {
		m.Use(old)
	}
	c.Start(t)
	for _, m := range c.Members {
		client := connect(t, nil, "root", m.ClientURL)
		wantSame(t, contents(t, client, true), want)
		if got := must.Get(client.HashKV(t.Context(), m.ClientURL, last))(t).Hash; got != hash {
			t.Errorf("%s has the hash %d, want %d", m.Name, got, hash)
		}
	}
	must.Get(connect(t, nil, "root", c.Endpoints()...).Put(t.Context(), "new", "v"))(t)
	for _, m := range c.Members {
		wantNoDifference(t, m)
	}
	c.Kill()

	m := startFromSnapshot(t, old, snapshot)
	wantSame(t, contents(t, connect(t, nil, "root", m.ClientURL), false), inSnapshot)
}

// startFromSnapshot verifies and restores a snapshot with a program, and starts a member with it.
func startFromSnapshot(t *testing.T, program, snapshot string) *cluster.Member {
	t.Helper()
	run(t, program, "snapshot", "verify", snapshot)
	m := cluster.NewMember(t, "restored")
	restoreInto(t, program, m, []string{"snapshot", "restore", snapshot})
	m.Use(program)
	m.Restart(t)
	return m
}
