package archive

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

func gauge(t *testing.T, m *cluster.Member, name string) float64 {
	return m.Metrics(t)[name].GetMetric()[0].GetGauge().GetValue()
}

func startAll(t *testing.T, members ...*cluster.Member) {
	for _, m := range members {
		must.OK(t, m.Start())
	}
}

// mount makes a path lead to a directory or a file.
func mount(t *testing.T, target, path string) {
	must.OK(t, os.Symlink(target, path+".new"))
	must.OK(t, os.Rename(path+".new", path))
}

// mounted returns three members that each reach dir by a path of their own.
func mounted(t *testing.T, dir string, args ...string) (c *cluster.Cluster, paths []string) {
	c = joined(t)
	for _, m := range c.Members {
		path, all := filepath.Join(t.TempDir(), "archive"), m.Args()
		mount(t, dir, path)
		m.Use(cluster.Program(t), append(append(all[len(all)-4:], "--backup-url", path), args...)...)
		paths = append(paths, path)
	}
	return c, paths
}

func moveLeader(t *testing.T, c *cluster.Cluster, to *cluster.Member) {
	cluster.Eventually(t, waitTimeout, func() error {
		if r := cluster.Run(t, waitTimeout, "move-leader", to.Name, "--endpoints", strings.Join(c.Endpoints(), ",")); r.Code != 0 {
			return fmt.Errorf("move-leader: %s", r.Stderr)
		}
		return nil
	})
}

func TestOneMachineLacksTheVolume(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	dir := t.TempDir()
	identity, recipient := newIdentity(t)
	c, paths := mounted(t, dir, "--backup-restore", "--backup-recipients", recipient, "--backup-identity-file", identity)
	c.Start(t)
	first, blind, at := c.Members[0], c.Members[2], "--endpoints="+c.Members[0].ClientURL
	put(t, c.Native(t), "k", "precious")
	awaitOutput(t, ", encrypted (checked", "status", at)
	if gauge(t, first, "coordd_archive_encrypted") != 1 || gauge(t, first, "coordd_archive_restorable_since_timestamp_seconds") == 0 {
		t.Error("the metrics lack the verdict")
	}
	awaitOutput(t, "archive-may-begin-empty", "doctor", at)
	awaitOutput(t, "archive-on-data-disk", "doctor", at)

	blind.Stop()
	awaitArchived(t, c)
	mount(t, t.TempDir(), paths[2])
	c.Start(t)
	awaitOutput(t, "cannot be restored on m3", "status", at)
	awaitOutput(t, "archive-not-restorable", "doctor", at)
	if gauge(t, blind, "coordd_archive_problem") != 1 {
		t.Error("no metric shows the problem")
	}

	wipe(t, c.Members...)
	startAll(t, c.Members...)
	awaitLog(t, blind.PeerURL+" sees an empty archive", first)
	mount(t, dir, paths[2])
	if got, _ := value(t, c.Native(t), "k"); got != "precious" {
		t.Errorf("got %q", got)
	}
}

func TestNewLeaderLeavesNoGap(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c, paths := mounted(t, dir, "--snapshot-count", "3", "--snapshot-catchup-entries", "1")
	c.Start(t)
	awaitArchived(t, c)
	for _, path := range paths {
		mount(t, os.DevNull, path)
	}
	native := c.Native(t, 0)
	for i := range 20 {
		if put(t, native, "k", strings.Repeat("v", 300<<10)); i == 10 {
			wipe(t, c.Members[2])
			c.Start(t)
			moveLeader(t, c, c.Members[2])
		}
	}
	for _, path := range paths {
		mount(t, dir, path)
	}
	awaitArchived(t, c)
	if p := list(t, dir).Periods; len(p) != 1 {
		t.Errorf("periods: %+v", p)
	}
	run(t, nil, "backup", "verify", dir)
}

// The replica has joined while the store was down, so the archive does not name it.
func TestReplicaSurvives(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	dir := t.TempDir()
	c, paths := mounted(t, dir, "--backup-restore")
	c.Start(t)
	put(t, c.Native(t), "k", "archived")
	awaitArchived(t, c)
	for _, path := range paths {
		mount(t, os.DevNull, path)
	}
	replica := cluster.NewMember(t, "replica", "--replica", "--join", c.Members[0].PeerURL)
	replica.Restart(t)
	wipe(t, c.Members...)
	for _, path := range paths {
		mount(t, dir, path)
	}
	startAll(t, c.Members...)
	awaitLog(t, replica.PeerURL+" still has data", c.Members[0])
	replica.Kill()
	if got, _ := value(t, c.Native(t), "k"); got != "archived" {
		t.Errorf("got %q", got)
	}
}

func TestStagingWithTheFlagsOfProduction(t *testing.T) {
	t.Parallel()
	flags := []string{"--backup-url", t.TempDir(), "--backup-restore"}
	staging := cluster.NewMember(t, "staging", append(flags[:2:2], "--backup-restore-required")...)
	startAll(t, staging)
	awaitLog(t, "is empty, although", staging)
	production := cluster.New(t, 1, flags...)
	awaitLog(t, production.Members[0].PeerURL+", which still has data", staging)
}

func TestWrongSettingStopsOnlyAFirstStart(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	dir := t.TempDir()
	_, recipient := newIdentity(t)
	m := cluster.NewMember(t, "m")
	m.Restart(t)
	m.Stop()
	m.Use(cluster.Program(t), "--backup-url", dir)
	m.Launch = func(cmd *exec.Cmd) (func(), error) {
		cmd.Env = append(cmd.Env, "COORDD_BACKUP_RECIPIENT="+recipient)
		return func() {}, nil
	}
	m.Restart(t)
	run(t, nil, "put", "k", "secret", "--endpoints", m.ClientURL)
	awaitOutput(t, "Settings:     wrong on m", "status", "--endpoints", m.ClientURL)
	awaitOutput(t, "backup-setting", "doctor", "--endpoints", m.ClientURL)
	if gauge(t, m, "coordd_backup_wrong_settings") != 1 {
		t.Error("no metric shows the setting")
	}
	m.Stop()
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("the archive has %v (%v)", files, err)
	}
	wipe(t, m)
	startAll(t, m)
	if code, err := m.Wait(waitTimeout); code == 0 || err != nil || !strings.Contains(m.Log(), "COORDD_BACKUP_RECIPIENT") {
		t.Errorf("the first start has ended with %d (%v)", code, err)
	}
}

func TestCopyUnderWay(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	dir := t.TempDir()
	c := cluster.New(t, 1, "--backup-url", dir, "--backup-restore")
	m, native := c.Members[0], c.Native(t)
	put(t, native, "k", "old")
	awaitArchived(t, c)
	m.Stop()
	early := t.TempDir()
	must.OK(t, os.CopyFS(early, os.DirFS(dir)))
	c.Start(t)
	put(t, native, "k", "new")
	awaitArchived(t, c)
	wipe(t, m)
	path := filepath.Join(t.TempDir(), "archive")
	mount(t, early, path)
	m.Use(cluster.Program(t), "--backup-url", path)
	startAll(t, m)
	awaitLog(t, "waiting to see whether the archive still changes", m)
	mount(t, dir, path)
	if got, _ := value(t, native, "k"); got != "new" {
		t.Errorf("got %q", got)
	}
}
