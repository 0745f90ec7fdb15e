package archive

import (
	"archive/tar"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// packed returns a tar file with a directory.
func packed(t *testing.T, dir string) string {
	f := must.Get(os.Create(filepath.Join(t.TempDir(), "copy.tar")))(t)
	w := tar.NewWriter(f)
	must.OK(t, w.AddFS(os.DirFS(dir)), w.Close(), f.Close())
	return f.Name()
}

// The last write is only in the WAL within the file.
func TestTarFileIsTheDirectoryOfItsMember(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c := cluster.New(t, 1, "--backend-batch-interval", "1h")
	m := c.Members[0]
	put(t, c.Native(t), "k", "old")
	m.Stop()
	c.Start(t)
	put(t, c.Native(t), "k", "in the WAL")
	m.Kill()
	file := packed(t, m.Dir)
	must.OK(t, os.RemoveAll(filepath.Join(m.Dir, "member", "wal")))
	withoutWAL := packed(t, m.Dir)
	wipe(t, m)

	get := []string{"--", cluster.Program(t), "get", "k"}
	prints(t, "in the WAL", append([]string{"backup", "open", file}, get...)...)
	prints(t, "may lack the latest writes", append([]string{"backup", "open", withoutWAL}, get...)...)
	prints(t, "may lack the latest writes", rebuildOn(m, "--use", withoutWAL, "--force", "--dry-run")...)
	// No member can start in a file, so the rebuild needs no --force.
	prints(t, "Take the directory "+file, rebuildOn(m, "--use", file, "--dry-run")...)
	prints(t, "Take the directory "+file, rebuildOn(m, "--from", file)...)
	m.Restart(t)
	wantEverywhere(t, c, "in the WAL")

	put(t, c.Native(t), "k", "mistake")
	run(t, nil, "revert", "k", "--from-snapshot", file, "--yes", "--endpoints", m.ClientURL)
	wantEverywhere(t, c, "in the WAL")
}

// putAndAwaitSnapshot writes the key k, waits for a scheduled snapshot with it, and returns the end of its name.
func putAndAwaitSnapshot(t *testing.T, c *cluster.Cluster, backups, value string) (ending string) {
	ending = fmt.Sprintf("-%d.db", put(t, c.Native(t), "k", value))
	cluster.Eventually(t, waitTimeout, func() error {
		if len(must.Get(filepath.Glob(filepath.Join(backups, "*"+ending)))(t)) == 0 {
			return fmt.Errorf("no snapshot ends with %s", ending)
		}
		return nil
	})
	return ending
}

// The snapshots from before each rebuild stay in the directory, and nothing shows which cluster came last.
func TestRebuildFromSnapshotsAfterEachLoss(t *testing.T) {
	t.Parallel()
	backups := t.TempDir()
	c := cluster.New(t, 1, "--backup-dir", backups, "--backup-interval", "1s")
	m := c.Members[0]
	for i, value := range []string{"first", "second", "third"} {
		ending := putAndAwaitSnapshot(t, c, backups, value)
		wipe(t, m)
		var choice []string
		if i > 0 {
			refused(t, "they belong to different clusters", rebuildOn(m, "--use", "snapshot")...)
			choice = []string{"--use", must.Get(filepath.Glob(filepath.Join(backups, "*"+ending)))(t)[0]}
		}
		prints(t, "Rebuilt", rebuildOn(m, choice...)...)
		m.Restart(t)
		wantEverywhere(t, c, value)
	}
}

// The machine has missed a rebuild, whose cluster has left only its archive.
func TestStaleDirectoryBesideTheArchiveOfItsSuccessor(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c := cluster.New(t, 1, "--backup-url", t.TempDir())
	m := c.Members[0]
	put(t, c.Native(t), "k", "old")
	awaitArchived(t, c)
	m.Stop()
	stale := m.Dir + ".stale"
	must.OK(t, os.CopyFS(stale, os.DirFS(m.Dir)))
	prints(t, "Rebuilt", rebuildOn(m, "--force")...)
	m.Restart(t)
	put(t, c.Native(t), "later", "new")
	awaitArchived(t, c)
	m.Stop()
	must.OK(t, os.RemoveAll(m.Dir), os.Rename(stale, m.Dir))

	refusal := cluster.Run(t, waitTimeout, rebuildOn(m)...).Stderr
	choices := regexp.MustCompile(`(?s)--use ` + regexp.QuoteMeta(m.Dir) + `\n.*REPLACED by origin.*\s1 key,.*` +
		`--use archive\n.*rebuilt from origin.*\s2 keys,`)
	if !choices.MatchString(refusal) {
		t.Errorf("the choices lack the succession or the keys:\n%s", refusal)
	}
	// The later cluster may still have members elsewhere, but its data are not given up.
	refused(t, "is to continue the chosen data", rebuildOn(m, "--use", "archive")...)
	plan := run(t, nil, rebuildOn(m, "--use", "archive", "--force")...)
	if strings.Contains(plan, "gives up another cluster") {
		t.Errorf("the plan gives up the chosen cluster:\n%s", plan)
	}
}

// The member has saved snapshots of its empty cluster since its disk was wiped.
func TestRebuildOffersTheSnapshotFromBeforeAWipe(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	backups := t.TempDir()
	c := cluster.New(t, 1, "--backup-dir", backups, "--backup-interval", "1s")
	m := c.Members[0]
	put(t, c.Native(t), "k", "first")
	ending := putAndAwaitSnapshot(t, c, backups, "precious")
	beginEmpty(t, c, backups)
	put(t, c.Native(t), "k", "accident")
	m.Stop()

	refused(t, "they belong to different clusters", rebuildOn(m)...)
	refusal := cluster.Run(t, waitTimeout, rebuildOn(m)...).Stderr
	choice := regexp.MustCompile(`(?m)^  --use (\S+` + ending + `)$`).FindStringSubmatch(refusal)
	if choice == nil {
		t.Fatalf("the refusal lacks the snapshot:\n%s", refusal)
	}
	prints(t, "Rebuilt", rebuildOn(m, "--use", choice[1])...)
	m.Restart(t)
	wantEverywhere(t, c, "precious")

	// The snapshots of both earlier clusters stay, and do not stop the next rebuild.
	m.Stop()
	prints(t, "Take the directory", rebuildOn(m, "--force", "--dry-run")...)
}

// The survivor is older than the archive, which an empty cluster has continued since.
func TestTimelineBehindAnEmptyStartIsASource(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	dir := t.TempDir()
	c := cluster.New(t, 1, "--backup-url", dir)
	m := c.Members[0]
	put(t, c.Native(t), "k", "old")
	m.Stop()
	stale := m.Dir + ".stale"
	must.OK(t, os.CopyFS(stale, os.DirFS(m.Dir)))
	c.Start(t)
	put(t, c.Native(t), "k", "archived")
	awaitArchived(t, c)
	beginEmpty(t, c, dir)
	put(t, c.Native(t), "k", "accident")
	awaitArchived(t, c)
	m.Stop()
	prints(t, "superseded by the archive", rebuildOn(m, "--use", stale, "--force", "--dry-run")...)
}
