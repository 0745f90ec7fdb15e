//go:build unix

package job

import (
	"context"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// stage is a point in the life of a job that a [Service] hears of.
type stage int

const (
	started stage = iota + 1
	ending
)

// reach calls the function for a stage. It does nothing if s is nil.
func (s *Service) reach(reached stage) {
	switch {
	case s == nil:
	case reached == started:
		s.Started()
	case reached == ending:
		s.Ending()
	}
}

// CatchSignals returns the signals that are meant for a service, until stop is called. They are SIGUSR1, SIGUSR2,
// SIGQUIT and SIGHUP. On a terminal, SIGHUP means that the user has left, and remains an interrupt.
func CatchSignals() (signals chan os.Signal, stop func()) {
	signals = make(chan os.Signal, maxRelayed)
	signal.Notify(signals, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGQUIT)
	if tty := openTerminal(); tty != nil {
		tty.Close() // error ignored: nothing was written
	} else if !signal.Ignored(syscall.SIGHUP) {
		signal.Reset(syscall.SIGHUP) // it no longer interrupts the program
		signal.Notify(signals, syscall.SIGHUP)
	}
	return signals, func() { signal.Stop(signals) }
}

// probing is held while a probe runs, so that reapOrphans does not take its exit code.
var probing sync.Mutex

// Probe runs a shell command beside a service, and discards its output. It kills the shell when ctx ends, and then the
// rest of its process group.
func Probe(ctx context.Context, line string, environ []string) error {
	probing.Lock()
	defer probing.Unlock()
	c := exec.CommandContext(ctx, "/bin/sh", "-c", line)
	c.Env = environ
	c.SysProcAttr = dyingWithParent()
	c.SysProcAttr.Setpgid = true
	if err := c.Start(); err != nil {
		return err
	}
	defer syscall.Kill(-c.Process.Pid, syscall.SIGKILL) // error ignored: the group is empty
	return c.Wait()
}

// reapOrphans reaps the children of this process that end, until stop is called. It leaves the given ones, and those in
// the home group, to the code that has started them. The group 0 stands for all groups of an outer PID namespace.
func reapOrphans(own ...int) (stop func()) {
	home, _ := unix.Getpgid(0) // cannot fail for the calling process
	exits := make(chan os.Signal, 1)
	exits <- syscall.SIGCHLD // for those that have ended earlier
	signal.Notify(exits, syscall.SIGCHLD)
	var wg sync.WaitGroup
	wg.Go(func() {
		for range exits {
			probing.Lock()
			pids, read := descendantTable()
			for _, pid := range pids {
				if p := read(pid); p.zombie && (p.group != home || home == 0) && !slices.Contains(own, pid) {
					syscall.Wait4(pid, nil, unix.WNOHANG, nil) // error ignored: it has another parent
				}
			}
			probing.Unlock()
		}
	})
	return func() {
		signal.Stop(exits)
		close(exits)
		wg.Wait()
	}
}
