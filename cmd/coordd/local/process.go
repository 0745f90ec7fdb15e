package local

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"runtime"
	"time"
)

// stopLimit is the time after which a member that does not stop is killed.
const stopLimit = 30 * time.Second

// process is the child process of a member. One goroutine may use it at a time, beside that of run.
type process struct {
	cmd     *exec.Cmd
	in      io.Writer
	answers chan state      // has room for the one answer that can be outstanding
	life    context.Context // ends when the process has ended
	end     state           // may be read after that

	paused bool
	owes   bool // A question has no answer yet.
	served bool // It has served, and the supervisor has not ended it.
}

// startProcess starts this program with some arguments, and with its standard error appended to a file.
func startProcess(args []string, logFile string) (*process, error) {
	// The file of the program may have been deleted or replaced, as go run and go build do. Only Linux can start the
	// program even then, but lists the process under the name exe.
	path, pathErr := os.Executable()
	file, _ := os.Stat(path) // A missing file is not the same as any other.
	if self, err := os.Stat("/proc/self/exe"); runtime.GOOS == "linux" && err == nil && !os.SameFile(self, file) {
		path = "/proc/self/exe"
	}
	log, logErr := os.OpenFile(logFile, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err := cmp.Or(pathErr, logErr); err != nil {
		return nil, err
	}
	defer log.Close() // error ignored: the child has its own descriptor
	cmd := &exec.Cmd{
		Path:        path,
		Args:        args,
		Stderr:      log,
		SysProcAttr: childAttributes(),
	}
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := cmp.Or(inErr, outErr); err != nil {
		return nil, err
	}
	life, end := context.WithCancel(context.Background())
	p, started := &process{
		cmd:     cmd,
		in:      in,
		answers: make(chan state, 1),
		life:    life,
	}, make(chan error)
	go func() {
		runtime.LockOSThread() // On Linux, the child dies with the thread that starts it.
		defer end()
		err := cmd.Start()
		if started <- err; err == nil {
			p.run(json.NewDecoder(out))
		}
	}()
	return p, <-started
}

// run reads the messages of the process until that has ended.
func (p *process) run(messages *json.Decoder) {
	for s := (state{}); messages.Decode(&s) == nil; {
		if s.Ends {
			p.end = s
		} else {
			p.answers <- s
		}
	}
	_ = p.cmd.Wait() // The state of the process has the result.
	p.end.Failure = cmp.Or(p.end.Failure, "has stopped: "+p.cmd.ProcessState.String())
}

func (p *process) runs() bool { return p != nil && p.life.Err() == nil }

// failed reports whether the process has ended with an error. After a signal, its exit code is 0 or -1.
func (p *process) failed() bool { return p.cmd.ProcessState.ExitCode() > 0 && !p.end.Removed }

// state asks the member for its state. It discards a late answer to an earlier question.
func (p *process) state(ctx context.Context) state {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout+time.Second)
	defer cancel()
	for late := p.owes; p.runs() && !p.paused && ctx.Err() == nil; late = false {
		if !p.owes {
			_, _ = io.WriteString(p.in, "\n") // fails only if the process has ended
		}
		select {
		case s := <-p.answers:
			p.owes = false
			p.served = p.served || s.Serves
			if !late {
				return s
			}
		case <-p.life.Done():
		case <-ctx.Done():
			p.owes = true
		}
	}
	if p.runs() {
		return state{}
	}
	return p.end
}

// kill ends the process at once, and waits for that.
func (p *process) kill() {
	p.served = false
	_ = p.cmd.Process.Kill() // fails only if the process has ended
	<-p.life.Done()
}

// stop ends the process in an orderly way, and waits for that. It returns the error of closing the member.
func (p *process) stop() error {
	if !p.runs() {
		return nil
	}
	p.served = false
	_ = setPaused(p.cmd.Process, false)   // Somebody else may have paused it.
	_, _ = io.WriteString(p.in, "stop\n") // fails only if the process has ended
	defer time.AfterFunc(stopLimit, func() { _ = p.cmd.Process.Kill() }).Stop()
	if <-p.life.Done(); p.failed() {
		return errors.New("a member " + p.end.Failure)
	}
	return nil
}
