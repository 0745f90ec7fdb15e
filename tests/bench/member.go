package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
)

// member is one server process.
type member struct {
	name, dir string
	address   string // for clients
	program   string
	args      []string
	abort     context.CancelCauseFunc // called if the process ends by itself

	rootTLS      *tls.Config // connects as root; nil without TLS
	pagesAddress string      // for HTTP, if that has a port of its own

	cmd      *exec.Cmd     // nil while the member is down
	exited   chan struct{} // closed when cmd has ended
	expected atomic.Bool   // whether cmd was asked to end
}

// start starts the process, and does not wait until it serves.
func (m *member) start() error {
	log, err := os.OpenFile(m.dir+".log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer log.Close() // the process has its own descriptor
	cmd := exec.Command(m.program, m.args...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = slices.DeleteFunc(os.Environ(), func(e string) bool {
		return strings.HasPrefix(e, "ETCD_") || strings.HasPrefix(e, "COORDD_")
	})
	// In a process group of its own, the member does not get the terminal's SIGINT.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	m.cmd, m.exited = cmd, exited
	m.expected.Store(false)
	go func() {
		defer close(exited)
		_ = cmd.Wait() // the result is in cmd.ProcessState
		if !m.expected.Load() {
			m.abort(fmt.Errorf("member %s of %s ended by itself: %v\n%s", m.name, m.program, cmd.ProcessState, m.logEnd()))
		}
	}()
	return nil
}

// signal sends a signal that ends the process, if there is one.
func (m *member) signal(s syscall.Signal) {
	if m.cmd != nil {
		m.expected.Store(true)
		_ = m.cmd.Process.Signal(s) // the process may have ended already
	}
}

// end sends a signal and waits for the end of the process.
func (m *member) end(ctx context.Context, s syscall.Signal) error {
	m.signal(s)
	return m.wait(ctx)
}

// wait waits for the end of the process after a signal.
func (m *member) wait(ctx context.Context) error {
	if m.cmd == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	select {
	case <-m.exited:
		m.cmd = nil
		return nil
	case <-ctx.Done():
		return fmt.Errorf("member %s has not ended after a signal: %w", m.name, ctx.Err())
	}
}

// logEnd returns the end of the output of the process.
func (m *member) logEnd() string {
	all, err := os.ReadFile(m.dir + ".log")
	if err != nil {
		return err.Error()
	}
	return string(all[max(0, len(all)-4000):])
}
