//go:build unix

package job

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// Run runs c as a job, which is asked to end when ctx ends, and killed when held ends. It waits for processes that
// cannot be killed for as long as held lasts. It changes c. An error means that the command has not started.
func Run(ctx, held context.Context, c *exec.Cmd, limits Limits) (Result, error) {
	s := setup{Limits: limits, OnTerminal: isTerminal(c.Stdin)}
	if s.OnTerminal {
		defer ignore(syscall.SIGINT, syscall.SIGQUIT)()
	} else {
		defer ignore(syscall.SIGTSTP)() // ^Z would stop this process alone, which would lose the lock
		anchor := exec.Command("/bin/sh", "-c", `trap "" INT TERM HUP; read _; kill -9 0`)
		anchor.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if _, err := anchor.StdinPipe(); err == nil && anchor.Start() == nil { // an image may have no shell
			s.Anchor = anchor.Process.Pid
			defer anchor.Wait()                            //nolint:errcheck // returns that it was killed
			defer syscall.Kill(-s.Anchor, syscall.SIGKILL) //nolint:errcheck // the group has ended
		}
	}
	if _, err := exec.LookPath(guardProgram); err == nil {
		return runGuarded(ctx, held, c, s)
	}
	held, cancel := context.WithCancel(held) // Done must not be nil
	defer cancel()
	g := guard{setup: s, interrupts: make(chan os.Signal, 1), lost: held.Done()}
	defer context.AfterFunc(ctx, func() { g.interrupts <- syscall.SIGTERM })()
	err := g.run(c)
	return g.Result, err
}

// runGuarded is the holder's part of a job with a guard.
func runGuarded(ctx, held context.Context, c *exec.Cmd, s setup) (Result, error) {
	socket, err := startGuard(c, s)
	if err != nil {
		return Result{}, err
	}
	defer socket.Close() //nolint:errcheck // the guard has ended
	answered := make(chan error)
	var a answer
	go func() { answered <- json.NewDecoder(socket).Decode(&a) }()
	for end, kill := ctx.Done(), held.Done(); ; {
		select {
		case <-end:
			end = nil
			socket.Write([]byte{0}) //nolint:errcheck // the guard has ended
		case <-kill:
			kill = nil
			syscall.Shutdown(int(socket.Fd()), syscall.SHUT_WR) //nolint:errcheck // the guard has ended
		case err := <-answered:
			if ended := c.Wait(); err != nil {
				return Result{Code: 1, Doubt: fmt.Sprintf("the process that guarded it has ended (%v)", ended)}, nil
			} else if a.StartError != "" {
				return Result{}, errors.New(a.StartError)
			}
			return a.Result, nil
		}
		c.Process.Signal(syscall.SIGCONT) //nolint:errcheck // only matters if somebody has stopped the guard
	}
}

// startGuard turns c into the guard of its command, starts it, and returns the holder's end of the socket.
func startGuard(c *exec.Cmd, s setup) (*os.File, error) {
	defer func() {
		for _, f := range c.ExtraFiles {
			f.Close() //nolint:errcheck // nothing was written
		}
	}()
	// The socket must not replace a descriptor that the command inherits, as with 3>log.
	for s.Socket = 3; ; s.Socket++ {
		if flags, err := unix.FcntlInt(uintptr(s.Socket), unix.F_GETFD, 0); err != nil || flags&unix.FD_CLOEXEC != 0 {
			break
		}
		fd, err := unix.FcntlInt(uintptr(s.Socket), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return nil, err
		}
		c.ExtraFiles = append(c.ExtraFiles, os.NewFile(uintptr(fd), "inherited"))
	}
	syscall.ForkLock.RLock()
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(ends[0])
		syscall.CloseOnExec(ends[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, err
	}
	c.ExtraFiles = append(c.ExtraFiles, os.NewFile(uintptr(ends[1]), "holder"))
	text, _ := json.Marshal(s) //nolint:errcheck // numbers can be encoded
	c.Path, c.Args = guardProgram, append([]string{"guard", guardFlag, string(text), c.Path}, c.Args...)
	if err := c.Start(); err != nil {
		syscall.Close(ends[0]) //nolint:errcheck // nothing was written
		return nil, err
	}
	return os.NewFile(uintptr(ends[0]), "guard"), nil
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
