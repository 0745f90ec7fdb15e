package archive

import (
	"net/http"
	"os"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// The cluster has been restored twice at its own addresses, and then its first disks come back.
func TestLateDisksWait(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := cluster.New(t, 1, "--backup-url", dir)
	m, native := c.Members[0], c.Native(t)
	put(t, native, "k", "first")
	awaitArchived(t, c)
	m.Kill()
	must.OK(t, os.Rename(m.Dir, m.Dir+".late"))
	for range 2 {
		restoreArchive(t, m, dir)
		c.Start(t)
		put(t, native, "k", "later")
		awaitArchived(t, c)
		wipe(t, m)
	}
	must.OK(t, os.Rename(m.Dir+".late", m.Dir))
	must.OK(t, m.Start())
	awaitLog(t, "has served at the same addresses", m)
	refused(t, "a later cluster", "get", "k", "--consistency", "s", "--endpoints", m.ClientURL, "--command-timeout", "1s")
	awaitOutput(t, "undo-a-restore", "doctor", "--details", "--endpoints", m.ClientURL)

	run(t, nil, "overrule", "--data-dir", m.Dir)
	must.OK(t, m.WaitReady(waitTimeout))
	if got, _ := value(t, native, "k"); got != "first" {
		t.Errorf("got %q", got)
	}
}

// A drill in a network of its own has the address and the archive of production.
func TestDrillAtTheSameAddress(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	dir := t.TempDir()
	c := cluster.New(t, 1, "--backup-url", dir)
	m, native := c.Members[0], c.Native(t)
	put(t, native, "k", "production")
	awaitArchived(t, c)

	drill := &cluster.Cluster{Members: []*cluster.Member{cluster.NewMember(t, m.Name, "--backup-url", dir)}}
	drill.Members[0].Advertised = m.PeerURL
	snapshot, _ := archivedSnapshot(t, dir)
	restoreSnapshot(t, drill.Members[0], snapshot, "--initial-advertise-peer-urls", m.PeerURL)
	drill.Start(t)
	awaitArchived(t, drill)
	drill.Kill()

	m.Stop()
	c.Start(t)
	put(t, native, "k", "still production")
	awaitOutput(t, "alarm:SPLIT", "endpoint", "status", "-w", "json", "--endpoints", m.ClientURL)

	// Only the archive shows the drill, so no liveness probe may fail.
	for path, want := range map[string]int{"/livez": 200, "/readyz": 200, "/health?serializable=true": 200, "/health": 503} {
		resp := must.Get(http.Get(m.ClientURL + path))(t)
		if must.OK(t, resp.Body.Close()); resp.StatusCode != want {
			t.Errorf("%s: %s, want %d", path, resp.Status, want)
		}
	}
	refused(t, "SPLIT", "endpoint", "health", "--endpoints", m.ClientURL)
}
