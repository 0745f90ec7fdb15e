package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io/fs"
	"os"
	osexec "os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
)

// copier is a process with a TMPDIR of its own.
type copier struct {
	*osexec.Cmd
	t    *testing.T
	temp string
	// out is the reading end of the standard output.
	out *os.File
}

// startCopier starts a shell script, in which $0 is the program. It returns when the script has printed something.
func startCopier(t *testing.T, script string) *copier {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	r, w, err := os.Pipe()
	must.OK(t, err)
	t.Cleanup(func() { _ = r.Close() })
	c := &copier{
		Cmd:  osexec.CommandContext(ctx, "sh", "-c", script, os.Args[0]),
		t:    t,
		temp: t.TempDir(),
		out:  r,
	}
	c.Env = append(os.Environ(), asProgram+"=1", "TMPDIR="+c.temp, "GOTRACEBACK=single")
	c.Stdout = w
	must.OK(t, c.Start())
	must.OK(t, w.Close())
	must.Get(r.Read(make([]byte, 1)))(t)
	if len(c.files()) == 0 {
		t.Fatal("the command has no temporary copy")
	}
	return c
}

func (c *copier) files() []string { return must.Get(fs.Glob(os.DirFS(c.temp), "*"))(c.t) }

// ends checks how the process ends, and that it leaves no file.
func (c *copier) ends(want string) {
	c.t.Helper()
	_ = c.Wait()
	if got := strings.TrimSuffix(c.ProcessState.String(), " (core dumped)"); got != want {
		c.t.Errorf("the command ends with %q, want %q", got, want)
	}
	if left := c.files(); len(left) > 0 {
		c.t.Errorf("the command leaves %v", left)
	}
}

// compressedSnapshot starts a member, and returns its URL and a snapshot whose differences from it overfill a pipe.
func compressedSnapshot(t *testing.T) (url, path string) {
	args, url := serverFlags(t)
	out, done, stop := background(t, args...)
	t.Cleanup(func() { stop() })
	out.wait(t, `"msg":"ready to serve client requests"`, 1, done)
	c := must.Get(client.New([]string{url}))(t)
	defer c.Close()
	for i := range 300 {
		must.Get(c.Put(t.Context(), fmt.Sprint("k/", i, strings.Repeat("k", 4000)), "v"))(t)
	}
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	save := []string{"coordd", "snapshot", "save", "-", "--command-timeout", "1m", "--endpoints", url}
	if code := run(t.Context(), save, nil, z, t.Output()); code != 0 {
		t.Fatal("snapshot save exits with", code)
	}
	must.OK(t, z.Close())
	path = filepath.Join(t.TempDir(), "snapshot.gz")
	must.OK(t, os.WriteFile(path, packed.Bytes(), 0o600))
	must.Get(c.Delete(t.Context(), "k/", client.WithPrefix()))(t)
	return url, path
}

func TestAbruptEndLeavesNoCopy(t *testing.T) {
	testenv.SkipLong(t)
	url, snapshot := compressedSnapshot(t)
	member := " --command-timeout 1m --dial-timeout 1m --endpoints " + url
	revert := `exec "$0" revert k/ --prefix --dry-run --limit 0 --from-snapshot ` + snapshot + member
	for name, script := range map[string]string{
		"unpacked":  revert,
		"converted": `exec "$0" snapshot save - --for-etcd 3.6` + member,
	} {
		t.Run(name+"/closed pipe", func(t *testing.T) {
			c := startCopier(t, script)
			must.OK(t, c.out.Close())
			c.ends("signal: broken pipe")
		})
		for signal, want := range map[syscall.Signal]string{
			syscall.SIGTERM: "signal: terminated",
			syscall.SIGQUIT: "exit status 2",
			syscall.SIGABRT: "exit status 2",
			syscall.SIGSEGV: "exit status 2",
		} {
			t.Run(fmt.Sprint(name, "/", signal), func(t *testing.T) {
				c := startCopier(t, script)
				must.OK(t, c.Process.Signal(signal))
				c.ends(want)
			})
		}
	}
	t.Run("second signal", func(t *testing.T) {
		c := startCopier(t, revert)
		testbed.Until(t, "the copy is removed", func() bool {
			must.OK(t, c.Process.Signal(syscall.SIGTERM))
			return len(c.files()) == 0
		})
		c.ends("signal: terminated")
	})
	t.Run("nohup", func(t *testing.T) {
		c := startCopier(t, `trap "" HUP; `+revert)
		// As without a copy, a SIGPIPE that no write to a standard stream has caused is harmless, too.
		must.OK(t, c.Process.Signal(syscall.SIGHUP))
		must.OK(t, c.Process.Signal(syscall.SIGPIPE))
		must.Get(new(bytes.Buffer).ReadFrom(c.out))(t)
		c.ends("exit status 0")
	})
	t.Run("backup open", func(t *testing.T) {
		c := startCopier(t, `exec "$0" backup open `+snapshot)
		must.OK(t, c.Process.Signal(syscall.SIGABRT))
		c.ends("exit status 2")
	})
}
