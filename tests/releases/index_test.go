package releases

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/tests/cluster"
)

// The saved index is only a cache. A release loads that of another one or refuses it, and loses nothing
// in either case. The test upgrades a member, goes back, and upgrades it again. Each program begins with the
// saved index of the other one, and with its mark in the data file.
func TestSavedIndexOnTheWayThereAndBack(t *testing.T) {
	t.Parallel()
	const keys = 70 // a member saves an index from 64 MiB of data on
	old, current := previous.program(t), cluster.Program(t)
	m := cluster.NewMember(t, "m")
	value := strings.Repeat("v", 1<<20)
	var want []string
	start := func(program string, args ...string) *clientv3.Client {
		t.Helper()
		m.Use(program, args...)
		m.Restart(t)
		c := connect(t, nil, "", m.ClientURL)
		if want == nil {
			return c
		}
		if log := m.Log(); !strings.Contains(log, "loaded the saved index") && !strings.Contains(log, "cannot use the saved index") {
			t.Fatalf("%s has found no saved index", program)
		}
		wantSame(t, contents(t, c, false), want)
		return c
	}
	// change writes keys, and makes the member save a new index by deleting the present one.
	change := func(c *clientv3.Client, n int) {
		t.Helper()
		for i := range n {
			must.Get(c.Put(t.Context(), fmt.Sprint(i), value))(t)
		}
		index := backend.IndexPath(datadir.Dir{Root: m.Dir}.Data())
		must.OK(t, os.RemoveAll(index))
		cluster.Eventually(t, limit, func() error {
			_, err := os.Stat(index)
			return err
		})
		must.Get(c.Put(t.Context(), "newer than the index", "v"))(t)
		want = contents(t, c, false)
	}
	stop := func() {
		t.Helper()
		wantNoDifference(t, m)
		m.Stop()
	}

	change(start(old), keys)
	stop()

	change(start(current, previous.hold()), 3)
	snapshot := filepath.Join(t.TempDir(), snapshotFile)
	run(t, current, "snapshot", "save", snapshot, "--endpoints", m.ClientURL)
	stop()
	restored := startFromSnapshot(t, old, snapshot)
	wantSame(t, contents(t, connect(t, nil, "", restored.ClientURL), false), want)
	restored.Kill()

	change(start(old), 3)
	stop()

	start(current, previous.hold())
	stop()
}
