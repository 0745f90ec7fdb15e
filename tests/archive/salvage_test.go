package archive

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// The last write is only in the WALs of two members with damaged data files.
func TestRebuildKeepsWALOfDamagedMembers(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	const value = "a value that only the WAL has"
	for _, base := range []string{"directory", "snapshot", "archive", "archive with a successor"} {
		t.Run(base, func(t *testing.T) {
			t.Parallel()
			url := filepath.Join(t.TempDir(), "archive")
			snapshot := filepath.Join(t.TempDir(), "backup.db")
			var flags []string
			if strings.HasPrefix(base, "archive") {
				flags = []string{"--backup-url", url}
			}
			c := joined(t, flags...)
			c.Start(t)
			stale, cut, changed := c.Members[0], c.Members[1], c.Members[2]
			put(t, c.Native(t), "k", "old")
			wantEverywhere(t, c, "old")
			run(t, nil, "snapshot", "save", snapshot, "--endpoints", stale.ClientURL)
			if flags != nil {
				awaitArchived(t, c)
			}
			c.Kill()
			if flags != nil {
				must.OK(t, os.CopyFS(url+".old", os.DirFS(url)))
			}
			majority := &cluster.Cluster{Members: c.Members[1:]}
			majority.Start(t)
			put(t, majority.Native(t), "k", value)
			wantEverywhere(t, majority, value)
			cut.Stop()
			changed.Stop()
			if flags != nil {
				must.OK(t, os.RemoveAll(url), os.Rename(url+".old", url))
			}
			path := filepath.Join(changed.Dir, "member/snap/db")
			wrong := bytes.ReplaceAll(must.Get(os.ReadFile(path))(t), []byte(value), []byte(strings.ToUpper(value)))
			must.OK(t, os.WriteFile(path, wrong, 0o600), os.Truncate(filepath.Join(cut.Dir, "member/snap/db"), 5000))

			switch base {
			case "directory":
				startAll(t, cut)
				awaitLog(t, "it waits until the other members can replace it", cut)
				refused(t, "its WAL is intact, and newer", rebuildOn(stale, "--force")...)
				cut.Kill()
				refused(t, "all its writes can be kept", rebuildOn(cut)...)
				// The damage of the first base shows only when it is verified.
				prints(t, "WAL onto the directory "+stale.Dir, rebuildOn(cut, "--from", changed.Dir+","+stale.Dir)...)
			case "snapshot":
				prints(t, "WAL onto the snapshot", rebuildOn(cut, "--from", snapshot)...)
			case "archive":
				prints(t, "WAL onto the archive", rebuildOn(changed, "--dry-run")...)
				prints(t, "WAL onto the archive", rebuildOn(cut)...)
			default:
				prints(t, "even damaged ones", rebuildOn(stale)...)
				stale.Restart(t)
				put(t, c.Native(t, 0), "other", "write")
				awaitArchived(t, c)
				refused(t, "rebuild --use "+cut.Dir, rejoinOn(cut)...)
				stale.Stop()
				prints(t, "WAL onto the archive", rebuildOn(cut, "--use", cut.Dir, "--force")...)
			}
			cut.Restart(t)
			rejoinAll(t, stale, changed)
			wantEverywhere(t, c, value)
		})
	}
}

// The data directory is lost, and the last write is only in --wal-dir.
func TestRebuildKeepsWALWithoutDataDirectory(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 1, "--wal-dir", filepath.Join(t.TempDir(), "wal"))
	m := c.Members[0]
	c.AwaitLevel(t)
	snapshot := filepath.Join(t.TempDir(), "backup.db")
	put(t, c.Native(t), "k", "old")
	run(t, nil, "snapshot", "save", snapshot, "--endpoints", m.ClientURL)
	put(t, c.Native(t), "k", "new")
	m.Kill()
	must.OK(t, os.RemoveAll(m.Dir))
	prints(t, "WAL onto the snapshot", rebuildOn(m, "--from", snapshot)...)
	m.Restart(t)
	wantEverywhere(t, c, "new")
}

// Wiped members have started without the volume of their archive, and a client has written to the empty cluster.
func TestRebuildAfterEmptyStart(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	dir := t.TempDir()
	c := cluster.New(t, 1, "--backup-url", dir)
	m := c.Members[0]
	put(t, c.Native(t), "k", "precious")
	awaitArchived(t, c)
	beginEmpty(t, c, dir)
	put(t, c.Native(t), "k", "accident")
	awaitArchived(t, c)
	m.Stop()
	refused(t, "several clusters in the archive have a newest state", rebuildOn(m)...)
	refusal := cluster.Run(t, waitTimeout, rebuildOn(m)...).Stderr
	choices := regexp.MustCompile(`(?m)^  --position (\S+)$`).FindAllStringSubmatch(refusal, -1)
	if len(choices) < 2 {
		t.Fatalf("the refusal lacks choices:\n%s", refusal)
	}
	prints(t, "--only-missing", rebuildOn(m, "--position", choices[len(choices)-2][1])...)
	m.Restart(t)
	wantEverywhere(t, c, "precious")
}

// The operator starts the members of the unwanted cluster without rejoin, and then follows the advice.
func TestRejoinWasForgotten(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c := joined(t)
	snapshot := filepath.Join(t.TempDir(), "backup.db")
	rebuilt, others := c.Members[0], &cluster.Cluster{Members: c.Members[1:]}
	c.Start(t)
	put(t, c.Native(t, 0), "k", "precious")
	run(t, nil, "snapshot", "save", snapshot, "--endpoints", rebuilt.ClientURL)
	wipe(t, c.Members...)
	c.Start(t)
	put(t, c.Native(t), "k", "accident")
	wantEverywhere(t, c, "accident")
	c.Kill()
	prints(t, "Rebuilt", rebuildOn(rebuilt, "--use", snapshot)...)
	others.Start(t)
	put(t, others.Native(t), "k", "later")
	wantEverywhere(t, others, "later")
	startAll(t, rebuilt)
	awaitOutput(t, "To finish the rebuild", "doctor", "--endpoints", rebuilt.ClientURL)
	others.Kill()
	refused(t, "coordd overrule", rejoinOn(others.Members[0])...)
	run(t, nil, "overrule", "--data-dir", rebuilt.Dir)
	awaitOutput(t, "precious", "get", "k", "--endpoints", rebuilt.ClientURL)
	for _, m := range others.Members {
		refused(t, "AFTER the rebuild", rejoinOn(m)...)
		prints(t, "that cluster: 1 key", rejoinOn(m, "--force")...)
	}
	rejoinAll(t, others.Members...)
	wantEverywhere(t, c, "precious")
}

// The kept files have nothing to copy back if the rebuild has taken them, even if it has given up other writes.
func TestRebuildAdvisesNoCopyFromItsSource(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c := cluster.New(t, 1)
	m := c.Members[0]
	put(t, c.Native(t), "k", "old")
	m.Stop()
	older, newer := m.Dir+".older", m.Dir+".newer"
	must.OK(t, os.CopyFS(older, os.DirFS(m.Dir)))
	c.Start(t)
	put(t, c.Native(t), "k", "new")
	m.Stop()
	must.OK(t, os.Rename(m.Dir, newer), os.Rename(older, m.Dir))

	got := run(t, nil, rebuildOn(m, "--from", newer, "--use", m.Dir)...)
	if !strings.Contains(got, "The new cluster LACKS") || strings.Contains(got, "--only-missing") {
		t.Errorf("the output must name the loss, and advise no copy from the kept files:\n%s", got)
	}
}
