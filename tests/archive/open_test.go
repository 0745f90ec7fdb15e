package archive

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// askMember runs a command line against a member, and returns its output.
func askMember(t *testing.T, m *cluster.Member, line string) string {
	t.Helper()
	return run(t, nil, append(strings.Fields(line), "--endpoints", m.ClientURL, "--command-timeout", "1m")...)
}

// openCommand returns a call of backup open in an environment with the settings of a member and of another cluster's
// clients. The test fails if the call leaves a file.
func openCommand(t *testing.T, args ...string) *exec.Cmd {
	temp := t.TempDir()
	t.Cleanup(func() {
		if left := must.Get(os.ReadDir(temp))(t); len(left) > 0 {
			t.Errorf("backup open %q has left %v", args, left)
		}
	})
	c := exec.CommandContext(limited(t), cluster.Program(t), append([]string{"backup", "open"}, args...)...)
	c.Env = append(os.Environ(), "TMPDIR="+temp, "PROGRAM="+c.Path,
		"COORDD_COMMAND_TIMEOUT=1m", "COORDD_DIAL_TIMEOUT=1m",
		"COORDD_BACKUP_URL="+temp+"/archive", "COORDD_DATA_DIR="+temp+"/data",
		"COORDD_ENDPOINTS=unix://"+temp+"/socket", "COORDD_CREDENTIALS="+temp, "ETCDCTL_USER=other:password")
	return c
}

// opensWith checks the first value and the current value of the key k in a copy.
func opensWith(t *testing.T, want string, source ...string) {
	t.Helper()
	const script = `"$PROGRAM" get k --rev 2 --print-value-only; "$PROGRAM" get k --print-value-only; exit 42`
	c := openCommand(t, append(source, "--", "sh", "-c", script)...)
	c.Stderr = t.Output()
	if out, err := c.Output(); string(out) != "old\n"+want+"\n" || c.ProcessState.ExitCode() != 42 {
		t.Errorf("%q: got %q and %v, want %s", source, out, err, want)
	}
}

// fingerprints describes all files below some directories.
func fingerprints(t *testing.T, dirs ...string) map[string]string {
	all := map[string]string{}
	for _, dir := range dirs {
		must.OK(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
			must.OK(t, err)
			all[path] = fmt.Sprint(info.Mode(), info.ModTime())
			if !info.IsDir() {
				all[path] += fmt.Sprint(sha256.Sum256(must.Get(os.ReadFile(path))(t)))
			}
			return nil
		}))
	}
	return all
}

func TestOpenArchive(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	t.Run("directory", func(t *testing.T) { openEncrypted(t, t.TempDir()) })
	t.Run("bucket", func(t *testing.T) { openEncrypted(t, newBucket(t).url) })
}

func openEncrypted(t *testing.T, url string) {
	identity := must.Get(age.GenerateHybridIdentity())(t)
	key := filepath.Join(t.TempDir(), "key")
	must.OK(t, os.WriteFile(key, []byte(identity.String()), 0o600))
	c := cluster.New(t, 1, "--backup-url", url, "--backup-recipients", identity.Recipient().String())
	awaitOutput(t, "Verified", "backup", "verify", url, "--identity-file", key, "--latest")
	askMember(t, c.Members[0], "put k old")
	awaitOutput(t, "Verified", "backup", "verify", url, "--identity-file", key, "--rev", "2")
	var early struct{ Verified []struct{ Position string } }
	run(t, &early, "backup", "verify", url, "--identity-file", key, "--latest")
	// A state may lack the second before its time.
	time.Sleep(time.Second)
	between := time.Now().Format(time.RFC3339Nano)
	// The times of revisions have a resolution of one second.
	time.Sleep(time.Second)
	askMember(t, c.Members[0], "put k new")
	awaitOutput(t, "Verified", "backup", "verify", url, "--identity-file", key, "--rev", "3")

	refused(t, "--identity-file", "backup", "open", url)
	opensWith(t, "new", url, "--identity-file", key)
	opensWith(t, "old", url, "--identity-file", key, "--rev", "2")
	opensWith(t, "old", url, "--identity-file", key, "--at", between)
	opensWith(t, "old", url, "--identity-file", key, "--position", early.Verified[0].Position)
}

// The member has passwords and a separate WAL, and is killed before its last writes are in its data file.
func TestOpenFilesOfMember(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	wal := filepath.Join(t.TempDir(), "wal")
	file := filepath.Join(t.TempDir(), "snapshot.db")
	m := cluster.New(t, 1, "--wal-dir", wal, "--backend-batch-interval", "1h").Members[0]
	for _, line := range []string{
		"put k old",
		"user add root:password",
		"auth enable",
		"snapshot save --user root:password " + file,
		"put k new --user root:password",
	} {
		askMember(t, m, line)
	}
	refused(t, "a member runs", "backup", "open", m.Dir, "--wal-dir", wal)
	m.Kill()

	before := fingerprints(t, m.Dir, wal, file)
	refused(t, "--wal-dir", "backup", "open", m.Dir)
	refused(t, "needs an archive", "backup", "open", file, "--rev", "2")
	refused(t, "optionally --", "backup", "open", file, "true")
	opensWith(t, "old", file)
	opensWith(t, "new", m.Dir, "--wal-dir", wal)
	if after := fingerprints(t, m.Dir, wal, file); !maps.Equal(before, after) {
		t.Errorf("the source has changed from %v to %v", before, after)
	}

	run(t, nil, "rebuild", "--data-dir", m.Dir, "--wal-dir", wal, "--use", file, "--force", "--yes", "--on", m.Name)
	kept := must.Get(filepath.Glob(filepath.Join(m.Dir, "member.before-rebuild-*")))(t)
	opensWith(t, "new", kept[0], "--wal-dir", wal)

	damaged := must.Get(os.ReadFile(file))(t)
	damaged[len(damaged)-1]++
	must.OK(t, os.WriteFile(file, damaged, 0o600))
	refused(t, "add --force", "backup", "open", file)
	opensWith(t, "old", file, "--force")
}

// openedCopy is the output of backup open.
type openedCopy struct {
	Endpoint   string
	SecretFile string `json:"secret_file"`
	CACert     string
}

func serveCopy(t *testing.T, source string) (c *exec.Cmd, opened openedCopy) {
	c = openCommand(t, source, "-w", "json")
	c.Stderr = t.Output()
	out := must.Get(c.StdoutPipe())(t)
	must.OK(t, c.Start())
	must.OK(t, json.NewDecoder(out).Decode(&opened))
	return c, opened
}

func TestOpenCopyIsFrozenAndPrivate(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	m := cluster.New(t, 1).Members[0]
	lease := strings.Fields(askMember(t, m, "lease grant 600"))[1]
	askMember(t, m, "put k old --lease "+lease)
	m.Kill()

	c, opened := serveCopy(t, m.Dir)
	asRoot := func(line string) []string {
		return append(strings.Fields(line), "--endpoints", opened.Endpoint, "--secret-file", opened.SecretFile,
			"--command-timeout", "1m", "--dial-timeout", "1m")
	}
	left := run(t, nil, asRoot("lease timetolive "+lease)...)
	later := time.After(2 * time.Second)
	for _, line := range []string{
		"put k new",
		"del k",
		"compaction 2",
		"lease grant 5",
		"lease revoke " + lease,
		"role add r",
		"member add other --learner --peer-urls " + strings.Replace(m.PeerURL, "http", "https", 1),
	} {
		refused(t, "read-only copy", asRoot(line)...)
	}
	<-later
	if now := run(t, nil, asRoot("lease timetolive "+lease)...); now != left {
		t.Errorf("the lease has aged from %q to %q", left, now)
	}
	refused(t, "Error", "get", "k", "--endpoints", opened.Endpoint, "--cacert", opened.CACert)
	if mode := must.Get(os.Stat(filepath.Dir(opened.SecretFile)))(t).Mode().Perm(); mode != 0o700 {
		t.Errorf("the directory has the mode %v", mode)
	}
	must.OK(t, c.Process.Signal(syscall.SIGINT))
	must.OK(t, c.Wait())

	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGQUIT} {
		c := openCommand(t, m.Dir, "--", "sh", "-c", "echo; exec sleep 600")
		out := must.Get(c.StdoutPipe())(t)
		must.OK(t, c.Start())
		must.Get(out.Read(make([]byte, 1)))(t)
		must.OK(t, c.Process.Signal(signal))
		if err := c.Wait(); c.ProcessState.ExitCode() <= 128 {
			t.Errorf("after %v: got %v, want the exit code of the interrupted command", signal, err)
		}
	}
}

func TestOpenNamesMistakes(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	m := cluster.New(t, 1).Members[0]
	file := filepath.Join(t.TempDir(), "snapshot.db")
	askMember(t, m, "put k old")
	askMember(t, m, "snapshot save "+file)
	open := func(line string) string {
		line = strings.ReplaceAll(line, " coordd ", " "+cluster.Program(t)+" ")
		out, _ := openCommand(t, strings.Fields(line)...).CombinedOutput()
		return string(out)
	}
	for line, want := range map[string]string{
		file + " -- coordd put k new --endpoints " + m.ClientURL: "omit --endpoints",
		file + " -- coordd get k --secret-file other":            "its own address and secret",
		file + " -- true":                "no request to the copy",
		file + " coordd get k --prefix":  "write -- between",
		filepath.Dir(m.Dir) + " -- true": "such as " + m.Dir,
	} {
		if out := open(line); !strings.Contains(out, want) {
			t.Errorf("%s: got %q, want %q", line, out, want)
		}
	}
	if got := askMember(t, m, "get k"); got != "k\nold\n" {
		t.Errorf("the real cluster has %q", got)
	}
	if out := open(file + " -- coordd get k"); strings.Contains(out, "Warning") || !strings.HasSuffix(out, "k\nold\n") {
		t.Errorf("a correct drill prints %q", out)
	}
	m.Stop()
	if out := open(m.Dir + "/member/snap/db -- true"); !strings.Contains(out, "To include them, open "+m.Dir+"\n") {
		t.Errorf("a data file: got %q", out)
	}
}
