package archive

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// afterDrill returns a cluster whose members are quarantined, because a drill has had their addresses and the archive
// dir.
// It also returns the last position of the drill.
func afterDrill(t *testing.T, size int, dir string) (c *cluster.Cluster, drill string) {
	c = cluster.New(t, size, "--backup-url", dir)
	m := c.Members[0]
	run(t, nil, "put", "k", "production", "--endpoints", m.ClientURL)
	awaitArchived(t, c)
	c.Kill()
	must.OK(t, os.Rename(m.Dir, m.Dir+".production"))
	restoreArchive(t, m, dir)
	m.Restart(t)
	run(t, nil, "put", "k", "drill", "--endpoints", m.ClientURL)
	awaitArchived(t, c)
	wipe(t, m)
	drill = list(t, dir).Periods[1].Position
	must.OK(t, os.Rename(m.Dir+".production", m.Dir))
	for _, m := range c.Members {
		must.OK(t, m.Start())
	}
	for _, m := range c.Members {
		awaitLog(t, "this member stands aside", m)
	}
	return c, drill
}

// wantChosen checks that the cluster becomes healthy, and that a restore without options gives its next write.
func wantChosen(t *testing.T, c *cluster.Cluster, dir string) {
	t.Helper()
	m := c.Members[0]
	awaitLog(t, "recorded the choice of coordd overrule", c.Members...)
	must.OK(t, m.WaitReady(waitTimeout))
	run(t, nil, "put", "k", "chosen", "--endpoints", m.ClientURL)
	awaitArchived(t, c)
	awaitOutput(t, "is healthy", "status", "--endpoints", m.ClientURL)
	c.Kill()
	wantRestored(t, dir, "chosen")
}

// wantRestored checks the value of the key k after a restore without options.
func wantRestored(t *testing.T, dir, want string) {
	t.Helper()
	restored := cluster.NewMember(t, "restored")
	restoreArchive(t, restored, dir)
	restored.Restart(t)
	if got := run(t, nil, "get", "k", "--print-value-only", "--endpoints", restored.ClientURL); got != want+"\n" {
		t.Errorf("restored %q, want %q", got, want)
	}
}

func TestOverruleRecordsTheChoice(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c, drill := afterDrill(t, 3, dir)
	// If the member is too slow for the command, the output names only the origin of the drill.
	out := run(t, nil, "overrule", "--data-dir", c.Members[1].Dir)
	if !strings.Contains(out, "--position "+drill) && !strings.Contains(out, "(origin "+drill[:16]) {
		t.Errorf("the output does not name the writes of %s:\n%s", drill, out)
	}
	t.Log(out)
	wantChosen(t, c, dir)
}

func TestOverruleWhileTheArchiveIsDown(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "archive")
	must.OK(t, os.Mkdir(dir, 0o700))
	c, _ := afterDrill(t, 1, dir)
	m := c.Members[0]
	must.OK(t, os.Rename(dir, dir+".away"), os.WriteFile(dir, nil, 0o600))
	var out struct{ Archive struct{ State string } }
	if run(t, &out, "overrule", "--data-dir", m.Dir); out.Archive.State != "pending" {
		t.Errorf("got %+v", out)
	}
	must.OK(t, m.WaitReady(waitTimeout))
	m.Kill()
	must.OK(t, os.Remove(dir), os.Rename(dir+".away", dir))
	c.Start(t)
	wantChosen(t, c, dir)
}

// One old disk is back beside a restored cluster that serves. A restore must keep the writes of that cluster.
func TestOverruleWhileTheSuccessorServes(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	dir := t.TempDir()
	c := cluster.New(t, 3, "--backup-url", dir)
	later, old := c.Members[0], c.Members[2]
	run(t, nil, "put", "k", "old", "--endpoints", later.ClientURL)
	awaitArchived(t, c)
	c.Kill()
	must.OK(t, os.RemoveAll(later.Dir))
	restoreArchive(t, later, dir)
	later.Restart(t)
	run(t, nil, "put", "k", "later", "--endpoints", later.ClientURL)
	awaitArchived(t, c)
	must.OK(t, old.Start())
	awaitLog(t, "this member stands aside", old)
	out := run(t, nil, "overrule", "--data-dir", old.Dir)
	t.Log(out)
	awaitLog(t, "the other cluster still has a leader", old)
	if !strings.Contains(out, "stop this member now") && !strings.Contains(out, "To undo a recorded choice") { // the member may be slow
		t.Error("the output has no next step")
	}
	c.Kill()
	wantRestored(t, dir, "later")
}

// A member without a quorum records no choice, even if the other cluster is down.
func TestOverruleWithoutAQuorum(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	dir := t.TempDir()
	c, _ := afterDrill(t, 3, dir)
	c.Members[0].Kill()
	c.Members[1].Kill()
	t.Log(run(t, nil, "overrule", "--data-dir", c.Members[2].Dir))
	awaitLog(t, "this cluster has no quorum", c.Members[2])
	wantRestored(t, dir, "drill")
	must.OK(t, c.Members[0].Start(), c.Members[1].Start())
	wantChosen(t, c, dir)
}
