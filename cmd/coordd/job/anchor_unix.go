//go:build unix

package job

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

const (
	// anchorScript prints I or T for each SIGINT or SIGTERM, and a dot at its start and for each line of input. A shell
	// runs its traps before the next command, so a dot follows the reports of all earlier signals. A signal also
	// interrupts read, which must not count as the end of the input.
	anchorScript = `trap "" HUP QUIT PIPE TSTP TTIN TTOU; trap "s=1; echo I" INT; trap "s=1; echo T" TERM; echo .; ` +
		`while s=; do if read -r _; then echo .; elif [ -z "$s" ]; then break; fi; done`
	// answerTime is the time for which the supervisor waits for the anchor.
	answerTime = 2 * time.Second
	// recently is the age up to which a report belongs to a signal that the holder has got. Reports are not counted,
	// because each process may merge signals that follow each other closely.
	recently = 2 * time.Second
)

// startAnchor starts the anchor, and waits until it has set its traps. It returns the anchor's socket, or nil if there
// is no shell, as in some images. Without a terminal, it sets s.Anchor, and end kills that group.
func startAnchor(s *setup) (socket *os.File, end func()) {
	socket, theirs, err := socketPair()
	if err != nil {
		return nil, func() {}
	}
	script := anchorScript
	if !s.OnTerminal {
		script += "; kill -9 0"
	}
	c := &exec.Cmd{
		Path:   "/bin/sh",
		Args:   []string{"sh", "-c", script, "lock-anchor"},
		Stdin:  theirs,
		Stdout: theirs,
	}
	c.Env = []string{}
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: !s.OnTerminal}
	err = c.Start()
	theirs.Close() // error ignored: nothing was written
	if err != nil {
		socket.Close() // error ignored: nothing was written
		return nil, func() {}
	}
	io.ReadFull(socket, make([]byte, len(".\n"))) // error ignored: the supervisor notices if the anchor has ended
	target := c.Process.Pid
	if !s.OnTerminal {
		s.Anchor = target
		target = -target
	}
	return socket, func() {
		syscall.Kill(target, syscall.SIGKILL) // error ignored: it has ended
		c.Wait()                              // error ignored: returns that it was killed
		socket.Close()                        // error ignored: the anchor has ended
	}
}

// signalLog records which signals the anchor has got. Only one goroutine may ask it.
type signalLog struct {
	socket *os.File
	dots   chan struct{} // closed when the anchor has ended

	mu   sync.Mutex
	last map[syscall.Signal]time.Time
}

// newSignalLog starts a goroutine that reads from the anchor until that ends. The socket may be nil.
func newSignalLog(socket *os.File) *signalLog {
	w := &signalLog{socket: socket, dots: make(chan struct{}, 1), last: map[syscall.Signal]time.Time{}}
	go func() {
		defer close(w.dots)
		reports := map[string]syscall.Signal{"I": syscall.SIGINT, "T": syscall.SIGTERM}
		for lines := bufio.NewScanner(socket); lines.Scan(); {
			if s, ok := reports[lines.Text()]; ok {
				w.mu.Lock()
				w.last[s] = time.Now()
				w.mu.Unlock()
			} else if len(w.dots) == 0 {
				w.dots <- struct{}{}
			}
		}
	}()
	return w
}

// saw reports whether the anchor has recently got s, and whether it has answered.
func (w *signalLog) saw(s syscall.Signal) (saw, answered bool) {
	since := time.Now().Add(-recently)
	if len(w.dots) > 0 { // a late answer to an earlier question
		<-w.dots
	}
	w.socket.WriteString("\n") // error ignored: dots is closed
	select {
	case _, answered = <-w.dots:
	case <-time.After(answerTime):
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last[s].After(since), answered
}

// missed reports whether it is certain that the anchor has not got s.
func (w *signalLog) missed(s syscall.Signal) bool {
	saw, answered := w.saw(s)
	return answered && !saw
}
