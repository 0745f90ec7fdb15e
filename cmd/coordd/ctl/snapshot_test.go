package ctl

import (
	"bytes"
	"crypto/sha256"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// Damaged data are saved and restored only with --force, and the new cluster can be backed up again.
func TestRescueDamagedData(t *testing.T) {
	tl := newTool(t)
	expect := func(line string, want int, text string) {
		t.Helper()
		out, errOut, code := tl.run(t.Context(), "", strings.Fields(strings.ReplaceAll(line, "DIR", tl.dir))...)
		if code != want || !strings.Contains(out+errOut, text) {
			t.Fatalf("%s: exit code %d, want %d and %q:\n%.300s%s", line, code, want, text, out, errOut)
		}
	}
	start := func(dir string) {
		n, err := embed.Start(t.Context(), embed.NewTestConfig(filepath.Join(tl.dir, dir)))
		must.OK(t, err)
		t.Cleanup(func() { _ = n.Close() })
		must.OK(t, n.WaitReady(t.Context()))
		tl.node = n
	}
	expect("put k CANARY", 0, "OK")
	expect("snapshot save DIR/s.db", 0, "saved")
	must.OK(t, tl.node.Close())
	path := datadir.Dir{Root: filepath.Join(tl.dir, "data")}.Data()
	data, err := os.ReadFile(path)
	must.OK(t, err)
	must.OK(t, os.WriteFile(path, bytes.ReplaceAll(data, []byte("CANARY"), []byte("BANARY")), 0o600))
	expect("snapshot restore "+path+" --skip-hash-check --data-dir DIR/new", cli.ExitFailed, "--force")
	start("data")

	const damage = "changed since they were written"
	expect("snapshot save DIR/s.db", cli.ExitFailed, "--force")
	expect("snapshot save -", cli.ExitFailed, damage)
	expect("snapshot verify DIR/s.db", 0, "is correct") // the earlier one
	expect("snapshot save DIR/s.db --force", 0, damage)
	expect("snapshot verify DIR/s.db", cli.ExitFailed, damage)
	expect("snapshot restore DIR/s.db --data-dir DIR/new", cli.ExitFailed, damage)
	expect("snapshot restore DIR/s.db --data-dir DIR/new --force", 0, damage)
	start("new")
	expect("get k", 0, "BANARY")
	expect("snapshot save DIR/s.db", 0, "saved")
}

// Damage that a member finds only while it sends ends the stream before its checksum. --force gets the data whole.
func TestDamageFoundDuringSave(t *testing.T) {
	testenv.SkipLong(t)
	for _, args := range []string{"FILE", "FILE --force", "-", "- --force"} {
		tl := newTool(t)
		run := func(stdin, line string) (out, errOut string, code int) {
			return tl.run(t.Context(), stdin, strings.Fields(strings.ReplaceAll(line, "FILE", filepath.Join(tl.dir, "s.db")))...)
		}
		for _, key := range []string{"a", "b", "c"} {
			run(key+"CANARY"+strings.Repeat("v", 800_000), "put "+key)
		}
		good, errOut, code := run("", "snapshot save -") // commits the keys
		if code != 0 || len(good) < 2<<20 {
			t.Fatalf("%d bytes: %s", len(good), errOut)
		}
		f, err := os.OpenFile(datadir.Dir{Root: filepath.Join(tl.dir, "data")}.Data(), os.O_WRONLY, 0)
		must.OK(t, err)
		for at := range len(good) {
			if strings.HasPrefix(good[at:], "CANARY") {
				_, err = f.WriteAt([]byte("B"), int64(at))
				must.OK(t, err)
			}
		}
		must.OK(t, f.Close())

		out, errOut, code := run("", "snapshot save "+args)
		if args[0] != '-' {
			saved, _ := os.ReadFile(filepath.Join(tl.dir, "s.db")) // empty if there is no file
			out = string(saved)
		}
		force := strings.Contains(args, "--force")
		whole := len(out) > sha256.Size && len(out)%512 == sha256.Size
		if whole {
			sum := sha256.Sum256([]byte(out[:len(out)-sha256.Size]))
			whole = strings.HasSuffix(out, string(sum[:])) && strings.Contains(out, "cBANARY")
		}
		leftOver := args == "FILE" && out != ""
		if whole != force || (code == 0) != force || leftOver || !strings.Contains(errOut, "have changed") {
			t.Errorf("%s: exit code %d and %d bytes: %s", args, code, len(out), errOut)
		}
	}
}

// onWrite is an output that calls a function.
type onWrite func()

func (f onWrite) Write(p []byte) (int, error) {
	f()
	return len(p), nil
}

func TestAdviceAfterBrokenTransfer(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1")
		l.write(30, 1<<20, 0) // more than the connection takes in advance
		var errOut strings.Builder
		code := l.runTo(onWrite(l.dropClients), &errOut, "snapshot save -")
		if got := errOut.String(); code != cli.ExitFailed || !strings.Contains(got, "repeat the command") || strings.Contains(got, "--command-timeout") {
			l.t.Errorf("exit code %d: %s", code, got)
		}
	})
}

func TestDefragOfDirectoryInUse(t *testing.T) {
	inLab(t, func(l *lab) {
		l.found("m1")
		l.want("defrag --data-dir "+l.path("m1"), cli.ExitFailed, "is in use", "coordd defrag --endpoints")
	})
}

func TestSnapshotStatusShowsPeerURLs(t *testing.T) {
	inLab(t, func(l *lab) {
		l.found("m1", "m2", "m3")
		l.want("snapshot save "+l.path("s.db"), 0)
		out, code := l.run("snapshot status --peer-urls " + l.path("s.db"))
		if code != 0 || out != "http://m1:2380\nhttp://m2:2380\nhttp://m3:2380\n" {
			l.t.Errorf("exit %d: %q", code, out)
		}
	})
}

func TestNoCommandPassesDamagedSnapshot(t *testing.T) {
	testenv.SkipLong(t)
	tl := newTool(t)
	t.Chdir(tl.dir)
	tl.expect("put k CANARY", 0)
	tl.expect("snapshot save good.db", 0)
	good := must.Get(os.ReadFile("good.db"))(t)
	data := good[:len(good)-sha256.Size]
	changed := bytes.ReplaceAll(data, []byte("CANARY"), []byte("BANARY"))
	sum := sha256.Sum256(changed)
	for name, content := range map[string][]byte{
		"before-saving.db": slices.Concat(changed, sum[:]),
		"checksum.db":      slices.Concat(data, sum[:]),
		"cut.db":           good[:len(good)-1],
	} {
		must.OK(t, os.WriteFile(name, content, 0o600))
		for _, line := range []string{
			"snapshot status FILE", "snapshot status FILE --peer-urls", "snapshot verify FILE", "check data FILE",
			"hashkv FILE", "snapshot restore FILE --data-dir new", "snapshot convert FILE etcd.db --for-etcd 3.6",
			"backup open FILE -- true", "revert k --dry-run --from-snapshot FILE",
		} {
			tl.expect(strings.Replace(line, "FILE", name, 1), cli.ExitFailed)
		}
	}
	must.OK(t, os.WriteFile("db", data, 0o600)) // as the data file of a member
	tl.expect("snapshot status db", 0)
}
