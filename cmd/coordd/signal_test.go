//go:build linux

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	osexec "os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testenv"
)

// However the process that holds a lock ends, its command does not go on, nor does what that has
// started.
func TestLockSignals(t *testing.T) {
	testenv.SkipLong(t)
	heard := make(chan os.Signal, 1) // under nohup the programs begun here would ignore the signal, as we do; now they do not
	signal.Notify(heard, syscall.SIGHUP)
	defer signal.Stop(heard)
	args, url := serverFlags(t)
	out, done, stop := background(t, args...)
	defer stop()
	out.wait(t, `"msg":"ready to serve client requests"`, 1, done)
	for _, x := range []struct {
		signal syscall.Signal
		code   int // -1 if it dies by the signal
	}{{syscall.SIGINT, 143}, {syscall.SIGTERM, 143}, {syscall.SIGHUP, 143}, {syscall.SIGKILL, -1}} {
		c := osexec.Command(os.Args[0], "lock", x.signal.String(), "--endpoints", url, "sh", "-c", "echo begun; sleep 60; echo after")
		c.Env = append(os.Environ(), asProgram+"=1")
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		c.Stdout, c.Stderr = w, os.Stderr
		c.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // the test itself may have a terminal
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		_ = w.Close()
		_ = r.SetReadDeadline(time.Now().Add(time.Minute))
		text := bufio.NewReader(r)
		if line, err := text.ReadString('\n'); line != "begun\n" {
			t.Fatalf("%q %v", line, err)
		}
		// ^Z must not stop the holder alone: it could not hear the other signal, nor keep the lock.
		if err := errors.Join(c.Process.Signal(syscall.SIGTSTP), c.Process.Signal(x.signal)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadAll(text); err != nil { // its end comes when nobody has the output open
			t.Errorf("%v: the command goes on: %v", x.signal, err)
			_ = c.Process.Kill() // it may have been stopped
		}
		_ = c.Wait()
		if code := c.ProcessState.ExitCode(); code != x.code {
			t.Errorf("%v: exit %d, want %d", x.signal, code, x.code)
		}
		_ = r.Close()
	}
}

// A signal ends a server that was started in any of the ways that change what signals do, and a
// second one is not needed.
func TestServerEndsBySignal(t *testing.T) {
	testenv.SkipLong(t)
	for _, x := range []struct {
		shell  string // starts the program with its arguments
		signal syscall.Signal
		code   int // -1 if it dies by the signal
	}{
		{`exec "$0" "$@"`, syscall.SIGINT, -1},
		{`trap "" INT; exec "$0" "$@"`, syscall.SIGINT, 130}, // as a script starts a background command
		{`trap "" INT TERM HUP; exec "$0" "$@"`, syscall.SIGTERM, -1},
	} {
		s := startServer(t, x.shell, nil)
		s.waitReady(t)
		if err := s.cmd.Process.Signal(x.signal); err != nil {
			t.Fatal(err)
		}
		if code := s.wait(t); code != x.code {
			t.Errorf("%s, %v: exit %d, want %d", x.shell, x.signal, code, x.code)
		}
	}
}

// A member works and ends although nobody reads its log, whether the reader is stuck or gone.
func TestLogWithoutReader(t *testing.T) {
	testenv.SkipLong(t)
	for _, gone := range []bool{false, true} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if gone {
			_ = r.Close()
		} else if err := fill(w); err != nil {
			t.Fatal(err)
		}
		s := startServer(t, `exec "$0" "$@" --log-level debug`, w)
		_ = w.Close()
		s.waitReady(t)
		if err := s.cmd.Process.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		if code := s.wait(t); code != -1 {
			t.Errorf("reader gone: %v: exit %d", gone, code)
		}
	}
}

// What a member has logged reaches a slow reader before the process ends, also if the member fails.
func TestLogBeforeEnd(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := fill(w); err != nil {
		t.Fatal(err)
	}
	s := startServer(t, `exec "$0" "$@" --data-dir /dev/null/x`, w)
	_ = w.Close()
	text, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	if code := s.wait(t); code != 1 {
		t.Errorf("exit %d", code)
	}
	lines := strings.Split(strings.TrimSpace(strings.TrimLeft(string(text), "\x00")), "\n")
	if !strings.Contains(lines[0], "Running: ") || !strings.HasPrefix(lines[len(lines)-1], "coordd: ") {
		t.Errorf("%q", lines)
	}
}

// fill writes zeros to a pipe until it is full, and leaves it in blocking mode.
func fill(w *os.File) error {
	fd := int(w.Fd()) // sets blocking mode
	if err := unix.SetNonblock(fd, true); err != nil {
		return err
	}
	for _, size := range []int{4096, 1} {
		for {
			if _, err := unix.Write(fd, make([]byte, size)); errors.Is(err, unix.EAGAIN) {
				break
			} else if err != nil {
				return err
			}
		}
	}
	return unix.SetNonblock(fd, false)
}

// server is a process that runs a member.
type server struct {
	cmd  *osexec.Cmd
	url  string
	done chan struct{}
}

// startServer starts a server through a shell script, which has the program and its arguments as
// "$0" and "$@".
func startServer(t *testing.T, script string, stderr *os.File) *server {
	args, url := serverFlags(t)
	s := &server{osexec.Command("/bin/sh", append([]string{"-c", script, os.Args[0]}, args...)...), url, make(chan struct{})}
	s.cmd.Env = append(os.Environ(), asProgram+"=1")
	if stderr != nil {
		s.cmd.Stderr = stderr
	}
	if err := s.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(s.done)
		_ = s.cmd.Wait()
	}()
	t.Cleanup(func() {
		_ = s.cmd.Process.Kill()
		<-s.done
	})
	return s
}

// waitReady waits until the server has done a write and a read.
func (s *server) waitReady(t *testing.T) {
	t.Helper()
	c, err := client.New([]string{s.url})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for {
		if _, err = c.Put(ctx, "k", "v"); err == nil {
			break
		}
		select {
		case <-ctx.Done():
			t.Fatal(err)
		case <-s.done:
			t.Fatalf("the server ended: %v", s.cmd.ProcessState)
		case <-time.After(10 * time.Millisecond):
		}
	}
	if _, err := c.Get(ctx, "k"); err != nil {
		t.Fatal(err)
	}
}

// wait returns the exit code of the server, or -1 if a signal has ended it.
func (s *server) wait(t *testing.T) int {
	t.Helper()
	select {
	case <-s.done:
	case <-time.After(time.Minute):
		t.Fatal("the server does not end")
	}
	return s.cmd.ProcessState.ExitCode()
}

// openTerminal returns both ends of a new terminal.
func openTerminal(t *testing.T) (keyboard, inside *os.File) {
	t.Helper()
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { _ = keyboard.Close() })
	var n int
	conn, err := keyboard.SyscallConn() // Fd would take the deadlines away
	if err != nil {
		t.Fatal(err)
	}
	err = conn.Control(func(fd uintptr) {
		if err = unix.IoctlSetPointerInt(int(fd), unix.TIOCSPTLCK, 0); err == nil {
			n, err = unix.IoctlGetInt(int(fd), unix.TIOCGPTN)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	if inside, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|syscall.O_NOCTTY, 0); err != nil {
		t.Fatal(err)
	}
	return keyboard, inside
}

// On a terminal ^C is for the command to answer, and a lost lock takes with it what the command has
// started, too.
func TestLockOnTerminal(t *testing.T) {
	testenv.SkipLong(t)
	args, url := serverFlags(t)
	out, done, stop := background(t, args...)
	defer stop()
	out.wait(t, `"msg":"ready to serve client requests"`, 1, done)
	server, err := client.New([]string{url})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	for _, x := range []struct {
		script string
		then   func(keyboard *os.File) error
		code   int
	}{
		{"trap 'exit 9' INT; echo begun; while :; do sleep 0.01; done", func(keyboard *os.File) error {
			_, err := keyboard.WriteString("\x03")
			return err
		}, 9},
		{"sh -c 'echo begun; sleep 60; echo after'; echo after", func(*os.File) error {
			_, err := server.Delete(context.Background(), "m/", client.WithPrefix())
			return err
		}, 1},
	} {
		keyboard, inside := openTerminal(t)
		c := osexec.Command(os.Args[0], "lock", "m", "--endpoints", url, "sh", "-c", x.script)
		c.Env = append(os.Environ(), asProgram+"=1")
		c.Stdin, c.Stdout, c.Stderr = inside, inside, inside
		c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		_ = inside.Close()
		_ = keyboard.SetReadDeadline(time.Now().Add(time.Minute))
		text := bufio.NewReader(keyboard)
		if line, err := text.ReadString('\n'); strings.TrimSpace(line) != "begun" {
			t.Fatalf("%q %v", line, err)
		}
		if err := x.then(keyboard); err != nil {
			t.Fatal(err)
		}
		rest, err := io.ReadAll(text) // ends with an error when nobody has the terminal open
		if os.IsTimeout(err) || strings.Contains(string(rest), "after") {
			t.Errorf("%s: goes on: %q", x.script, rest)
			_ = c.Process.Kill()
		}
		_ = c.Wait()
		if code := c.ProcessState.ExitCode(); code != x.code {
			t.Errorf("%s: exit %d, want %d: %s", x.script, code, x.code, rest)
		}
	}
}
