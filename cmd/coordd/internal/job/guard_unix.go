//go:build unix

package job

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"
)

const (
	// guardFlag is the first argument of a guard. Its setup, the path of the command and its arguments follow.
	guardFlag = "--guard-of-lock"
	// maxPause is the longest time between two looks at a job that is ending.
	maxPause = 100 * time.Millisecond
	// unlisted is the doubt about processes that the table does not show.
	unlisted = "its processes cannot be listed, so check that ps shows them"
)

// setup is what the holder passes to the guard.
type setup struct {
	Limits
	OnTerminal bool
	Anchor     int // the id of the anchor and its group, or 0
	Socket     int // the descriptor
}

// answer is what the guard passes to the holder.
type answer struct {
	Result
	StartError string
}

// guardProgram is the path of this program if it has called Guard, and can be found.
var guardProgram string

// Guard must be the first call in main. If this process was started as a guard, it does that work and exits.
func Guard() {
	var g guard
	if len(os.Args) < 5 || os.Args[1] != guardFlag || json.Unmarshal([]byte(os.Args[2]), &g.setup) != nil {
		if path, err := os.Executable(); err == nil {
			guardProgram = cmp.Or(runningProgram, path)
		}
		return
	}
	syscall.CloseOnExec(g.Socket)
	holder := os.NewFile(uintptr(g.Socket), "holder")
	g.listen(holder)
	g.job.guard, g.job.adopts = os.Getpid(), adoptOrphans()
	if err := g.run(&exec.Cmd{Path: os.Args[3], Args: os.Args[4:], Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}); err != nil {
		g.StartError = err.Error()
	}
	if json.NewEncoder(holder).Encode(g.answer) != nil && g.Doubt != "" {
		warn("the command may still run without its lock: " + g.Doubt)
	}
	syscall.Exit(0) // os.Exit would pause under the race detector
}

func warn(text string) { fmt.Fprintln(os.Stderr, "Warning:", text) } //nolint:errcheck // there is no other place

// guard decides when the processes of a job are asked to end, and when they are killed.
type guard struct {
	setup
	answer
	job        tree
	interrupts chan os.Signal
	lost       <-chan struct{} // closed when the lock is lost, and nil once that was noticed
}

// listen sets the channels. A signal to the guard counts as one to the holder, for commands that signal their parent.
func (g *guard) listen(holder *os.File) {
	lost := make(chan struct{})
	g.interrupts, g.lost = make(chan os.Signal, 1), lost
	ignore(syscall.SIGINT, syscall.SIGQUIT, syscall.SIGPIPE)
	signal.Notify(g.interrupts, syscall.SIGTERM)
	if !g.OnTerminal {
		signal.Notify(g.interrupts, syscall.SIGINT)
	}
	if !signal.Ignored(syscall.SIGHUP) { // the command inherits the effect of nohup
		signal.Notify(g.interrupts, syscall.SIGHUP)
	}
	go func() { // ends with the process
		defer close(lost)
		for {
			if _, err := holder.Read([]byte{0}); err != nil {
				return
			}
			g.interrupts <- syscall.SIGTERM
		}
	}()
}

// run starts the command, and takes the job through its phases: running, lingering, asked to end, and killed.
func (g *guard) run(c *exec.Cmd) error {
	runtime.LockOSThread() // the command dies with the thread that starts it
	defer runtime.UnlockOSThread()
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, syscall.SIGCHLD)
	defer signal.Stop(exits)
	if err := g.job.start(c, g.setup); err != nil {
		return err
	}
	undisturbed := func() bool { return !g.Asked && g.lost != nil }
	for undisturbed() && g.runs() && g.job.command != 0 {
		g.wait(exits, nil)
	}
	// On a terminal, ^C reaches neither the holder nor the background processes of a script.
	g.Asked = g.Asked || g.Code == 128+int(syscall.SIGINT)
	linger := func(d time.Duration) bool { return undisturbed() && d < g.Linger }
	if g.poll(linger) || g.poll(g.ask) || g.poll(g.kill) {
		g.Doubt = ""
	}
	g.Spared = (g.Killed || g.Asked) && g.job.walk(func(process) {})
	if g.Killed && !g.job.adopts {
		if pids, _ := processTable(); len(pids) == 0 {
			g.Doubt = unlisted
		}
	}
	if g.job.command == 0 {
		c.Wait() //nolint:errcheck // the command was reaped, so this only finishes copying its output
	}
	return nil
}

// ask is a step of poll that asks the job to end.
func (g *guard) ask(elapsed time.Duration) bool {
	g.Cut = g.job.command == 0
	if g.lost != nil {
		g.job.askToEnd()
	}
	return g.lost != nil && elapsed < g.Stop
}

// kill is a step of poll that kills the job, and sets Doubt if that takes too long.
func (g *guard) kill(elapsed time.Duration) bool {
	g.Killed = !g.Cut
	if g.job.signal(syscall.SIGKILL); elapsed < g.Kill {
		return true
	}
	survivor, first := g.job.command, g.Doubt == ""
	if g.job.walk(func(p process) { survivor = p.pid }); survivor == 0 {
		g.Doubt = unlisted
		return false // they may be daemons, which must not keep the lock
	}
	g.Doubt = fmt.Sprintf("process %d cannot be killed, probably because it belongs to another user", survivor)
	if first && g.lost != nil {
		go warn(g.Doubt + "; the lock stays held until you end it") // the output may be blocked
	}
	return g.lost != nil
}

// poll calls step with the elapsed time until that returns false or the job ends. It reports whether the job has ended.
func (g *guard) poll(step func(time.Duration) bool) bool {
	for begin, pause := time.Now(), time.Millisecond; g.runs(); pause = min(2*pause, maxPause) {
		if !step(time.Since(begin)) {
			return false
		}
		g.wait(nil, time.After(pause))
	}
	return true
}

// wait waits for one of its arguments, an interrupt, or the loss of the lock.
func (g *guard) wait(exits <-chan os.Signal, timer <-chan time.Time) {
	select {
	case <-exits:
	case <-timer:
	case <-g.interrupts:
		g.Asked = true
	case <-g.lost:
		g.lost = nil
	}
}

// runs reaps the children that have ended, and reports whether a process of the job may be left.
func (g *guard) runs() bool {
	for g.job.adopts || g.job.command != 0 {
		child := g.job.command
		if g.job.adopts {
			child = -1 // any
		}
		var status syscall.WaitStatus
		switch pid, err := syscall.Wait4(child, &status, syscall.WNOHANG, nil); {
		case pid <= 0:
			return g.job.runs(!errors.Is(err, syscall.ECHILD))
		case pid == g.job.command:
			if g.job.command, g.Code = 0, status.ExitStatus(); status.Signaled() {
				g.Signal, g.Code = status.Signal(), 128+int(status.Signal())
			}
		}
	}
	return g.job.runs(false)
}
