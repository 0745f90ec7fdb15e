//go:build unix

package job

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Run runs c as a job, which is asked to end when ctx ends, and killed when held ends. It waits for processes that
// cannot be killed for as long as held lasts. It changes c. An error means that the command has not started.
func Run(ctx, held context.Context, c *exec.Cmd, limits Limits) (r Result, err error) {
	s := setup{Limits: limits, Holder: os.Getpid(), MaxBeat: maxBeat}
	relayed := make(chan os.Signal, maxRelayed)
	defer signal.Stop(relayed)
	if s.Service != nil {
		s.MaxBeat = serviceBeat
		if isTerminal(c.Stdin) {
			c.Stdin = nil // a read from the background would stop the command
		}
	} else if tty := openTerminal(); tty != nil {
		defer tty.Close() // error ignored: nothing was written
		s.OnTerminal = true
		s.NoSIGINT = startedWithoutSIGINT
		signal.Reset(syscall.SIGINT, syscall.SIGQUIT) // the command decides what ^C and ^\ mean
		signal.Notify(relayed, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGWINCH, syscall.SIGCONT)
		if s.Recatch != nil {
			defer s.Recatch(syscall.SIGINT, syscall.SIGQUIT)
		}
		restore := tty.saveModes(c)
		defer func() {
			// Go cannot restore the default of SIGTTOU. With a handler, a write from the background could spin.
			signal.Ignore(syscall.SIGTTOU)
			endedByKeyboard.Store(r.Signal == syscall.SIGINT)
			if r.Signal != 0 {
				restore()
			}
		}()
	}
	held, cancel := context.WithCancel(held) // Done must not be nil
	defer cancel()
	_, noSupervisor := exec.LookPath(supervisorProgram)
	adopts := noSupervisor == nil && adoptIfChildless()
	if adopts {
		defer stopAdopting()
	}
	anchor, end := startAnchor(&s)
	end = sync.OnceFunc(end)
	defer end()
	if noSupervisor == nil {
		a, err := runSupervised(ctx, held, c, s, anchor, relayed)
		if a.Unsupervised && adopts {
			end()
			return killAdopted(held, s, a.Inner), nil
		}
		return a.Result, err
	}
	catchStops(relayed)
	g := newSupervisor(s, anchor)
	g.relayed = relayed
	g.lost = held.Done()
	if s.Service != nil {
		g.forwarded = s.Service.Signals
	}
	defer context.AfterFunc(ctx, func() { g.interrupts <- syscall.SIGTERM })()
	err = g.run(c)
	return g.Result, err
}

// killAdopted kills the job of a supervisor that has died. All children of the holder must belong to that job.
func killAdopted(held context.Context, s setup, inner []int) Result {
	g := newSupervisor(s, nil)
	g.job = tree{supervisor: s.Holder, inner: inner, adopts: true}
	g.job.session, _ = unix.Getsid(0) // cannot fail for the calling process
	if g.lost = held.Done(); g.poll(g.kill) {
		g.Doubt = ""
	}
	return Result{
		Code:         1,
		Unsupervised: true,
		Spared:       g.job.walk(func(process) {}),
		Killed:       true,
		Doubt:        g.Doubt,
	}
}

// catchStops keeps job control from stopping the holder, which must renew the lock for as long as the command runs.
func catchStops(relayed chan<- os.Signal) {
	signal.Notify(relayed, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
}

// runSupervised is the holder's part of a job with a supervisor.
func runSupervised(
	ctx, held context.Context, c *exec.Cmd, s setup, anchor *os.File, relayed chan os.Signal,
) (answer, error) {
	socket, err := startSupervisor(c, s, anchor)
	if err != nil {
		return answer{}, err
	}
	defer socket.Close() // error ignored: the supervisor has ended
	catchStops(relayed)  // not earlier, or the command would not inherit that they are ignored
	answered := make(chan error)
	a := answer{service: s.Service}
	var forwarded <-chan os.Signal
	if s.Service != nil {
		forwarded = s.Service.Signals
		defer reapOrphans(c.Process.Pid, s.Anchor)()
	}
	go func() { answered <- a.receive(socket) }()
	for end, kill := ctx.Done(), held.Done(); ; {
		var m message
		select {
		case <-time.After(s.beat(time.Until(s.ValidUntil()))):
		case got := <-relayed:
			m.Signal = int64(got.(syscall.Signal))
		case got := <-forwarded:
			m.Forward = int64(got.(syscall.Signal))
		case <-end:
			end = nil
			m.Signal = int64(syscall.SIGTERM)
		case <-kill:
			kill = nil
			syscall.Shutdown(int(socket.Fd()), syscall.SHUT_WR) // error ignored: the supervisor has ended
		case err := <-answered:
			if ended := c.Wait(); err != nil {
				doubt := fmt.Sprintf("the process that guarded it has ended (%v)", ended)
				a.Result = Result{Code: 1, Unsupervised: true, Doubt: doubt}
			} else if a.StartError != "" {
				return answer{}, errors.New(a.StartError)
			}
			return a, nil
		}
		m.Until = instantOf(s.ValidUntil())
		binary.Write(socket, binary.NativeEndian, m) // error ignored: the supervisor has ended, or the lock is lost
		c.Process.Signal(syscall.SIGCONT)            // error ignored: only matters if somebody has stopped the supervisor
	}
}

// receive reads answers up to the final one. After an error, a is the last interim answer.
func (a *answer) receive(socket *os.File) error {
	answers := json.NewDecoder(socket)
	for {
		if err := answers.Decode(a); err != nil || !a.Interim {
			return err
		}
		a.service.reach(a.Stage)
	}
}

// startSupervisor turns c into the supervisor of its command, starts it, and returns the holder's end of the socket.
func startSupervisor(c *exec.Cmd, s setup, anchor *os.File) (*os.File, error) {
	defer func() {
		for _, f := range c.ExtraFiles {
			f.Close() // error ignored: nothing was written
		}
	}()
	ours, theirs, err := socketPair()
	if err != nil {
		return nil, err
	}
	defer theirs.Close() // error ignored: nothing was written
	if s.Socket, err = pass(c, theirs); err == nil && anchor != nil {
		s.AnchorSocket, err = pass(c, anchor)
	}
	if err == nil {
		s.Until = instantOf(s.ValidUntil())
		text, _ := json.Marshal(s) // error ignored: numbers can be encoded
		c.Path, c.Args = supervisorProgram, append([]string{supervisorName, supervisorFlag, string(text), c.Path}, c.Args...)
		err = c.Start()
	}
	if err != nil {
		ours.Close() // error ignored: nothing was written
		return nil, err
	}
	return ours, nil
}

// pass adds a copy of f to the files of c, and returns its descriptor there. That does not replace one that the command
// inherits, as with 3>log.
func pass(c *exec.Cmd, f *os.File) (int, error) {
	for {
		next := 3 + len(c.ExtraFiles)
		flags, err := unix.FcntlInt(uintptr(next), unix.F_GETFD, 0)
		source, free := uintptr(next), err != nil || flags&unix.FD_CLOEXEC != 0
		if free {
			source = f.Fd()
		}
		fd, err := unix.FcntlInt(source, unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return 0, err
		}
		if c.ExtraFiles = append(c.ExtraFiles, os.NewFile(uintptr(fd), "passed")); free {
			return next, nil
		}
	}
}

// socketPair returns two connected sockets, which other programs do not inherit.
func socketPair() (a, b *os.File, err error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, nil, err
	}
	syscall.CloseOnExec(ends[0])
	syscall.CloseOnExec(ends[1])
	return os.NewFile(uintptr(ends[0]), "socket"), os.NewFile(uintptr(ends[1]), "socket"), nil
}
