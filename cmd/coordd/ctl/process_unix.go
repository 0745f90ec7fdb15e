//go:build unix

package ctl

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/pkg/backoff"
)

// maxPause is the longest time between two looks at the processes that a command has left behind.
const maxPause = 100 * time.Millisecond

// process is an entry of the process table.
type process struct{ pid, parent, group int }

// job is a command together with the processes that it has started, and those that they have
// started. Processes that have moved to another session (setsid), as daemons do, do not belong to
// it.
//
// Normally the command runs in a process group of its own. If its input is a terminal, it stays in
// the group of this process: a background group cannot read from the terminal, and the other
// programs of a pipeline could not either if the command's group were in the foreground. In that
// case ^C and ^\ also reach the command, which decides what they mean, as under a shell.
type job struct {
	command    *exec.Cmd
	onTerminal bool
	guard      guard
	restore    func() // restores the effect of signals from the keyboard

	mu    sync.Mutex   // guards asked
	asked map[int]bool // the processes that were asked to end, by id; nil before the first time
}

// startJob starts a command, which is killed with all its processes when the context of c ends. The
// caller must call close after the command has ended.
func startJob(c *exec.Cmd) (*job, error) {
	j := &job{command: c, onTerminal: isTerminal(c.Stdin)}
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: !j.onTerminal}
	c.Cancel = func() error { j.signal(syscall.SIGKILL); return nil }
	ignored := []os.Signal{syscall.SIGTSTP} // ^Z would stop this process alone: it would lose the lock while the command goes on
	if j.onTerminal {
		ignored = []os.Signal{syscall.SIGINT, syscall.SIGQUIT}
		adoptOrphans()
	}
	j.restore = ignore(ignored...)
	j.guard = newGuard()
	if !j.onTerminal {
		c.SysProcAttr.Pgid = j.guard.pid()
	}
	if err := c.Start(); err != nil {
		j.close()
		return nil, err
	}
	if j.onTerminal {
		j.guard.watch(c.Process.Pid)
	}
	return j, nil
}

// close releases what startJob has set up.
func (j *job) close() {
	j.guard.dismiss()
	j.restore()
}

// askToEnd sends SIGTERM to all processes of the job. It can miss one that is just being started.
func (j *job) askToEnd() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.asked = map[int]bool{}
	for _, p := range j.processes() {
		j.asked[p.pid] = true
	}
	j.signal(syscall.SIGTERM)
}

// signal sends a signal to all processes of the job.
func (j *job) signal(s syscall.Signal) {
	if !j.onTerminal {
		syscall.Kill(-j.group(), s) //nolint:errcheck // the group has ended
		return
	}
	// Without a group of their own, the processes are stopped first, so that none starts another
	// one unnoticed.
	stopped := map[int]bool{}
	for more := true; more; {
		more = false
		for _, p := range j.processes() {
			if !stopped[p.pid] && syscall.Kill(p.pid, syscall.SIGSTOP) == nil {
				stopped[p.pid], more = true, true
			}
		}
	}
	for p := range stopped {
		syscall.Kill(p, s)               //nolint:errcheck // the process has ended
		syscall.Kill(p, syscall.SIGCONT) //nolint:errcheck // the process has ended
	}
}

// group returns the process group of a command that is not on a terminal: that of the guard, or its
// own without a guard.
func (j *job) group() int {
	if g := j.guard.pid(); g != 0 {
		return g
	}
	return j.command.Process.Pid
}

// awaitRest waits for the processes that the command has left behind, and reports whether they have
// ended before ctx.
func (j *job) awaitRest(ctx context.Context) bool {
	for pause := time.Millisecond; len(j.rest()) > 0; pause = min(2*pause, maxPause) {
		if backoff.Sleep(ctx, pause) != nil {
			return false
		}
	}
	return true
}

// rest is like processes, but looks twice before it returns none. A single look can miss a process
// whose parent ends during that look.
func (j *job) rest() []process {
	if found := j.processes(); len(found) > 0 {
		return found
	}
	return j.processes()
}

// endRest returns when no process of the job is left, after the command itself has ended. A shell
// that dies of a signal can leave a child behind that has missed the signal, and a script can leave
// processes in the background. endRest asks them to end, and kills them after stopTime. When held
// ends, it kills them and returns at once.
func (j *job) endRest(held context.Context) {
	patience := time.Now().Add(stopTime)
	pause := time.Millisecond
	for rest := j.rest(); len(rest) > 0; rest = j.rest() {
		if time.Now().After(patience) {
			j.signal(syscall.SIGKILL)
		} else {
			j.askAgain(rest)
		}
		select {
		case <-time.After(pause):
			pause = min(2*pause, maxPause)
		case <-held.Done():
			j.signal(syscall.SIGKILL)
			return
		}
	}
}

// askAgain asks the job to end, unless that was done before. Then it asks only the processes that
// askToEnd has missed and whose parent has ended. A process with a parent is left to that: it may
// be a part of the parent's orderly end.
func (j *job) askAgain(rest []process) {
	j.mu.Lock()
	first := j.asked == nil
	j.mu.Unlock()
	if first {
		j.askToEnd()
		return
	}
	alive := map[int]bool{}
	for _, p := range rest {
		alive[p.pid] = true
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, p := range rest {
		if !alive[p.parent] && !j.asked[p.pid] {
			syscall.Kill(p.pid, syscall.SIGTERM) //nolint:errcheck // the process has ended
			j.asked[p.pid] = true
		}
	}
}

// processes returns the processes of the job that have not ended.
func (j *job) processes() []process {
	all := listProcesses()
	var found []process
	if !j.onTerminal {
		for _, p := range all {
			if p.group == j.group() && p.pid != j.guard.pid() {
				found = append(found, p)
			}
		}
		return found
	}
	children := map[int][]process{}
	for _, p := range all {
		if p.pid != j.guard.pid() {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	session, _ := unix.Getsid(0) //nolint:errcheck // cannot fail for the calling process
	descendants := children[os.Getpid()]
	for i := 0; i < len(descendants); i++ {
		p := descendants[i]
		descendants = append(descendants, children[p.pid]...)
		if s, err := unix.Getsid(p.pid); err == nil && s == session {
			found = append(found, p)
		}
	}
	return found
}

// guard is a shell that waits until this process has ended, even by SIGKILL, and then kills its own
// process group, or the process that watch has named. It starts before the command, so the command
// never runs without it. On a system without a shell there is no guard, and a command can outlive
// the holder of its lock.
type guard struct {
	shell *exec.Cmd // nil without a guard
	input io.Writer // the standard input of shell, which is closed when this process ends
}

func newGuard() guard {
	shell := exec.Command("/bin/sh", "-c", `trap "" INT TERM HUP; read pid; read _; kill -9 "${pid:-0}"`) // 0 is its own group
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	input, err := shell.StdinPipe()
	if err != nil || shell.Start() != nil {
		return guard{}
	}
	return guard{shell, input}
}

// pid returns the id of the guard's process, which is also that of its group, or 0 without a guard.
func (g guard) pid() int {
	if g.shell == nil {
		return 0
	}
	return g.shell.Process.Pid
}

// watch makes the guard kill the process pid instead of its own group.
func (g guard) watch(pid int) {
	if g.shell != nil {
		fmt.Fprintln(g.input, pid) //nolint:errcheck // somebody has killed the guard
	}
}

func (g guard) dismiss() {
	if g.shell != nil {
		g.shell.Process.Kill() //nolint:errcheck // the guard has ended
		g.shell.Wait()         //nolint:errcheck // returns that the guard was killed
	}
}

// ignore makes this process ignore signals from the keyboard until restore is called. It does not
// use signal.Ignore, which the command would inherit.
func ignore(signals ...os.Signal) (restore func()) {
	discard := make(chan os.Signal, 1)
	signal.Reset(signals...)
	signal.Notify(discard, signals...)
	return func() { signal.Stop(discard) }
}

// isTerminal reports whether in is a terminal.
func isTerminal(in any) bool {
	f, ok := in.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetInt(int(f.Fd()), unix.TIOCGPGRP)
	return err == nil
}
