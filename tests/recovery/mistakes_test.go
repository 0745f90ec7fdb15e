package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// TestUnreadableFiles replaces parts of a member by a link to itself, which not even root can read. Each command
// names that cause, and none reports the part as missing.
func TestUnreadableFiles(t *testing.T) {
	m := cluster.New(t, 1).Members[0]
	m.Stop()
	for _, part := range []string{"", "member", "member/wal", "member/pair", "member/snap/db"} {
		path, away := filepath.Join(m.Dir, part), filepath.Join(t.TempDir(), "away")
		must.Get(0, errors.Join(os.Rename(path, away), os.Symlink(path, path)))(t)
		commands := [][]string{
			{"rebuild", "--data-dir", m.Dir, "--force", "--yes", "--on", m.Name, "--name", m.Name},
			{"doctor", "--data-dir", m.Dir},
			{"check", "data", m.Dir},
			{"snapshot", "convert", m.Dir, filepath.Join(t.TempDir(), "etcd.db"), "--for-etcd=3.6"},
			m.Args(),
		}
		switch part {
		case "member/wal":
			commands = append(commands, []string{"abort-takeover", "--data-dir", m.Dir})
		case "member/snap/db":
			commands = append(commands, []string{"defrag", "--data-dir", m.Dir})
		}
		for _, args := range commands {
			r := cluster.Run(t, limit, args...)
			out := strings.Join(strings.Fields(r.Stdout+r.Stderr), " ")
			if r.Code == 0 || !strings.Contains(out, syscall.ELOOP.Error()) || strings.Contains(out, "there is no") || strings.Contains(out, "not found") {
				t.Errorf("%q cannot be read: coordd %s: exit code %d and %s", part, strings.Join(args, " "), r.Code, out)
			}
		}
		must.Get(0, errors.Join(os.Remove(path), os.Rename(away, path)))(t)
	}
	m.Restart(t) // nothing has changed
}

// TestDifferentSnapshots restores each member from a backup of its own.
func TestDifferentSnapshots(t *testing.T) {
	old, c := cluster.New(t, 1).Members[0], cluster.Prepare(t, 2)
	a, b := c.Members[0], c.Members[1]
	restore := func(m *cluster.Member, backup string) {
		m.Dir = t.TempDir()
		run(t, "snapshot", "restore", backup, "--data-dir", m.Dir, "--name", m.Name,
			"--initial-advertise-peer-urls", m.PeerURL, "--initial-cluster", a.Name+"="+a.PeerURL+","+b.Name+"="+b.PeerURL)
	}
	restore(a, save(t, old))
	must.Get(connect(t, old.ClientURL).Put(t.Context(), "k", "v"))(t)
	newer := save(t, old)
	restore(b, newer)
	must.Get(0, errors.Join(a.Start(), b.Start()))(t)
	cluster.Eventually(t, limit, func() error {
		if !strings.Contains(a.Log()+b.Log(), "were restored from different snapshots") {
			return errors.New("no member names the cause")
		}
		return nil
	})
	c.Kill()
	restore(a, newer)
	c.Start(t)
}
