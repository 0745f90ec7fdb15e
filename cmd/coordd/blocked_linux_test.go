package main

import (
	"context"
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

// terminateBlocked runs a command, and sends SIGTERM when blocked returns. The command must die by that signal, and
// leave no temporary file. terminateBlocked returns its standard error.
func terminateBlocked(t *testing.T, stdout *os.File, args []string, blocked func(temp string)) string {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var stderr strings.Builder
	temp := t.TempDir()
	c := osexec.CommandContext(ctx, os.Args[0], args...)
	c.Env = append(os.Environ(), asProgram+"=1", "TMPDIR="+temp)
	c.Stdout = stdout
	c.Stderr = &stderr
	must.OK(t, c.Start())
	blocked(temp)
	must.OK(t, c.Process.Signal(syscall.SIGTERM))
	err := c.Wait()
	if c.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
		t.Errorf("the command ends with %v: %s", err, &stderr)
	}
	if left := must.Get(os.ReadDir(temp))(t); len(left) > 0 {
		t.Errorf("the command leaves %v", left)
	}
	return stderr.String()
}

func namedPipe(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "pipe")
	must.OK(t, syscall.Mkfifo(path, 0o600))
	return path
}

func TestSignalEndsBlockedOutput(t *testing.T) {
	testenv.SkipLong(t)
	args, url := serverFlags(t)
	out, done, stop := background(t, args...)
	defer stop()
	out.wait(t, `"msg":"ready to serve client requests"`, 1, done)
	c := must.Get(client.New([]string{url}))(t)
	defer c.Close()
	must.Get(c.Put(t.Context(), "large", strings.Repeat("v", 1200<<10)))(t)

	for _, command := range []string{
		"get large",
		"dump large",
		"watch large --rev 1",
		"snapshot save -",
		"snapshot save PIPE --for-etcd 3.6",
	} {
		t.Run(command, func(t *testing.T) {
			pipe := namedPipe(t)
			r := must.Get(os.OpenFile(pipe, os.O_RDWR, 0))(t)
			defer r.Close()
			w := must.Get(os.OpenFile(pipe, os.O_WRONLY, 0))(t)
			defer w.Close()
			args := strings.Fields(strings.ReplaceAll(command, "PIPE", pipe) + " --command-timeout 1m --endpoints " + url)
			said := terminateBlocked(t, w, args, func(string) {
				must.OK(t, r.SetReadDeadline(time.Now().Add(time.Minute)))
				must.Get(r.Read(make([]byte, 1)))(t)
			})
			if strings.Contains(said, "without cleanup") {
				t.Error(said)
			}
		})
	}
	t.Run("no reader", func(t *testing.T) {
		args := []string{"snapshot", "save", namedPipe(t), "--for-etcd", "3.6", "--endpoints", url}
		terminateBlocked(t, os.Stdout, args, func(temp string) {
			testbed.Until(t, "the command has received the snapshot", func() bool {
				return len(must.Get(filepath.Glob(temp+"/*/db"))(t)) > 0
			})
		})
	})
}

func TestSignalEndsBlockedInput(t *testing.T) {
	testenv.SkipLong(t)
	pipe := namedPipe(t)
	said := terminateBlocked(t, os.Stdout, []string{"--config-file", pipe}, func(string) {
		w := must.Get(os.OpenFile(pipe, os.O_WRONLY, 0))(t) // returns when the program has opened the pipe
		t.Cleanup(func() { must.OK(t, w.Close()) })
	})
	if !strings.Contains(said, "without cleanup") {
		t.Errorf("the program does not explain its end: %q", said)
	}
}
