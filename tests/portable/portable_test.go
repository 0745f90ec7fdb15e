package portable

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/pkg/vfs"
)

// These are the largest data files for one key, after a member and after an offline command.
const (
	servedSize  = 16 << 20
	offlineSize = 1 << 20
)

// expectWarning checks that a process warns on Windows, and only there.
func expectWarning(t *testing.T, p *process) {
	t.Helper()
	if warns := strings.Contains(p.output(), "durability is not tested"); warns != (runtime.GOOS == "windows") {
		t.Errorf("on %s, the warning about durability is shown: %v", runtime.GOOS, warns)
	}
}

// withKey returns a running member in which the key k has the value "first".
func withKey(t *testing.T) *member {
	m := newMember(t, "m1")
	m.start("--join", m.peer, "--expect", "1")
	m.call("put", "k", "first")
	return m
}

// join starts a member without data, and waits until it has installed a snapshot and votes.
func (m *member) join(other *member) {
	m.t.Helper()
	m.start("--join", other.peer+","+m.peer)
	m.await("applied snapshot")
	eventually(m.t, "the promotion of "+m.name, func() bool {
		return !strings.Contains(other.call("member", "list", "-w", "json"), `"isLearner":true`)
	})
}

func TestJoinDefragmentAndKill(t *testing.T) {
	all := []*member{withKey(t), newMember(t, "m2"), newMember(t, "m3")}
	expectWarning(t, all[0].process)
	if strings.Contains(all[0].output(), "chmod") {
		t.Error("the member warns of the mode of a directory that it has created")
	}
	for _, m := range all[1:] {
		m.join(all[0])
		m.expect("first")
	}
	for i, m := range all {
		m.call("defrag")
		m.call("defrag")
		m.expectLean(servedSize)
		m.kill()
		value := "without " + m.name
		next := all[(i+1)%len(all)]
		// The read waits for a leader.
		next.call("get", "k")
		next.call("put", "k", value)
		m.start()
		m.expect(value)
		m.expectLean(servedSize)
	}
}

func TestMistakesAreExplained(t *testing.T) {
	m := withKey(t)
	other := newMember(t, "m2")
	refused(t, "no server listens", "get", "k", "--endpoints", other.client, "--dial-timeout", "10s")
	second := start(t, other.flags("--data-dir", m.dir)...)
	second.await("is in use by another process")
	second.kill()
	refused(t, "a process uses data directory", "doctor", "--data-dir", m.dir)
}

// The files are those that a kill leaves on Windows after each step of a defragmentation's last rename.
func TestStartAfterInterruptedReplacement(t *testing.T) {
	m := withKey(t)
	m.kill()
	for _, suffixes := range [][]string{{".replaced", ".defrag.tmp"}, {".replaced", ""}, {".discarded-A", ""}} {
		data := must.Get(os.ReadFile(m.dataFile()))(t)
		must.OK(t, os.Remove(m.dataFile()))
		for _, suffix := range suffixes {
			must.OK(t, os.WriteFile(m.dataFile()+suffix, data, 0o600))
		}
		m.start()
		m.expect("first")
		m.expectLean(servedSize)
		m.kill()
	}

	// Commands that only read must not call the data lost, and their advice must work.
	must.OK(t, os.Rename(m.dataFile(), m.dataFile()+".replaced"))
	refused(t, "coordd defrag", "doctor", "--data-dir", m.dir)
	refused(t, "coordd defrag", append([]string{"rebuild", "--yes", "--on", "m1", "--"}, m.flags()...)...)
	run(t, "defrag", "--data-dir", m.dir)
	m.start()
	m.expect("first")
}

func TestOfflineCommands(t *testing.T) {
	m := withKey(t)
	saved := filepath.Join(t.TempDir(), "saved.db")
	m.call("snapshot", "save", saved)
	m.kill()
	for _, source := range []string{saved, m.dir} {
		if out := run(t, "backup", "open", source, "--", os.Getenv("COORDD_BINARY"), "get", "k"); !strings.Contains(out, "k\nfirst\n") {
			t.Errorf("the copy of %s has %q", source, out)
		}
	}
	check := func(args ...string) {
		t.Helper()
		run(t, args...)
		m.expectLean(offlineSize)
		m.start()
		m.expect("first")
		m.kill()
	}
	check("defrag", "--data-dir", m.dir)
	must.OK(t, os.RemoveAll(m.dir))
	check("snapshot", "restore", saved,
		"--data-dir", m.dir,
		"--name", m.name,
		"--initial-cluster", m.name+"="+m.peer,
		"--initial-advertise-peer-urls", m.peer)
}

func TestRebuildAndRejoin(t *testing.T) {
	first := withKey(t)
	second := newMember(t, "m2")
	second.join(first)
	first.kill()
	second.kill()
	join := []string{"--join", first.peer + "," + second.peer}
	run(t, append([]string{"rebuild", "--yes", "--on", "m1", "--"}, first.flags(join...)...)...)
	first.expectLean(offlineSize)
	first.start(join...)
	run(t, append([]string{"rejoin", "--yes", "--"}, second.flags(join...)...)...)
	second.join(first)
	second.expect("first")
}

// The members of coordd cluster end with it, and keep their data.
func TestLocalCluster(t *testing.T) {
	dir := t.TempDir()
	port := testport.Reserve(t, 22)
	m := &member{t: t, name: "m1", client: fmt.Sprint("127.0.0.1:", port)}
	for round := range 2 {
		cluster := start(t, "cluster", "--data-dir", dir, "--base-port", fmt.Sprint(port))
		cluster.await("Interrupt with ^C")
		expectWarning(t, cluster)
		if round == 0 {
			m.call("put", "k", "first")
			t.Run("kill", func(t *testing.T) {
				if os.Getenv("COORDD_TEST_WINE") != "" {
					t.Skip("Wine has no Unix sockets, through which commands reach the cluster")
				}
				run(t, "cluster", "kill", "leader", "--data-dir", dir)
				run(t, "cluster", "start", "--data-dir", dir)
			})
		}
		m.expect("first")
		cluster.kill()
		eventually(t, "the end of the members", func() bool {
			lock, err := vfs.OS().Lock(filepath.Join(dir, "members.lock"))
			return err == nil && lock.Close() == nil
		})
	}
	// Windows may close the other files of a process after its lock.
	eventually(t, "the deletion of the files", func() bool { return os.RemoveAll(dir) == nil })
}
