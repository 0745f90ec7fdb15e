//go:build unix

package job

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/pkg/keytext"
)

const (
	// supervisorName is the name of a supervisor in ps. It lacks the program's name, so that "pkill -9 coordd" leaves the
	// supervisor to end the job.
	supervisorName = "lock-guard"
	// supervisorFlag is the first argument of a supervisor. Its setup, the path of the command and its arguments follow.
	supervisorFlag = "--guard-of-lock"
	// maxPause is the longest time between two looks at a job that is ending.
	maxPause = 100 * time.Millisecond
	// maxReported is the number of sessions in an interim answer, which must be short enough to be sent in one piece.
	maxReported = 128
	// spreadTime is the time that a supervisor has for signaling the other processes after the first one.
	spreadTime = 200 * time.Millisecond
	// unlisted is the doubt about processes that the table does not show.
	unlisted = "its processes cannot be listed, so check that ps shows them"
)

// setup is what the holder passes to the supervisor.
type setup struct {
	Limits
	Until      instant // the first result of ValidUntil
	Holder     int     // the process id
	MaxBeat    time.Duration
	OnTerminal bool
	NoSIGINT   bool // the command inherits that SIGINT is ignored, as in the background of a script
	Anchor     int  // the id of the group that the anchor leads, or 0

	Socket, AnchorSocket int // the descriptors, or 0
}

// answer is what the supervisor passes to the holder.
type answer struct {
	Result
	StartError string

	// Interim means that the job still runs, and that only its inner sessions or its stage are set.
	Interim bool
	Inner   []int
	Stage   stage // that the job has just reached, or 0

	service *Service // is told of each stage; only in the holder
}

var (
	// supervisorProgram is the path of this program if it has called Supervise, and can be found.
	supervisorProgram string
	// startedWithoutSIGINT reports whether this program has inherited that SIGINT is ignored.
	startedWithoutSIGINT = signal.Ignored(syscall.SIGINT)
)

// Supervise must be called before the program does anything else. If this process was started as a supervisor, it
// does that work and exits.
func Supervise() {
	var s setup
	if len(os.Args) < 5 || os.Args[1] != supervisorFlag || json.Unmarshal([]byte(os.Args[2]), &s) != nil {
		if path, err := os.Executable(); err == nil {
			supervisorProgram = cmp.Or(runningProgram, path)
		}
		return
	}
	setName(supervisorName)
	holder := inherited(s.Socket)
	g := newSupervisor(s, inherited(s.AnchorSocket))
	g.job.supervisor = os.Getpid()
	g.job.adopts = adoptOrphans()
	g.surveyor.report = func(inner []int) { reportSessions(s.Socket, inner) }
	g.reach = func(reached stage) { reportStage(s.Socket, reached) }
	g.catchSignals()
	valid := g.catchUp(holder)
	lost := make(chan struct{})
	g.lost = lost
	go func() { // ends with the process
		defer close(lost)
		g.listen(holder)
	}()
	c := &exec.Cmd{
		Path:   os.Args[3],
		Args:   os.Args[4:],
		Stdin:  os.Stdin,
		Stdout: os.Stdout,
		Stderr: os.Stderr,
	}
	if !valid {
		g.Code = 1
		g.Lapsed = true
	} else if err := g.run(c); err != nil {
		g.StartError = err.Error()
	}
	if json.NewEncoder(holder).Encode(g.answer) != nil && g.Doubt != "" {
		warn("the command may still run without its lock: " + g.Doubt)
	}
	syscall.Exit(0) // os.Exit would pause under the race detector
}

// reportSessions sends an interim answer. It never waits, so a holder that does not read cannot delay a kill.
func reportSessions(socket int, inner []int) {
	report(socket, answer{Interim: true, Inner: inner[:min(len(inner), maxReported)]})
}

// reportStage sends an interim answer that leaves the inner sessions as they are.
func reportStage(socket int, reached stage) {
	report(socket, map[string]any{"Interim": true, "Stage": reached})
}

func report(socket int, interim any) {
	text, _ := json.Marshal(interim)           // error ignored: numbers can be encoded
	unix.Send(socket, text, unix.MSG_DONTWAIT) // error ignored: the holder has ended, or has not read for long
}

// inherited returns the file of a descriptor from the holder, and hides it from the command. It returns nil for 0.
func inherited(fd int) *os.File {
	if fd == 0 {
		return nil
	}
	syscall.CloseOnExec(fd)
	return os.NewFile(uintptr(fd), "socket")
}

func warn(text string) {
	fmt.Fprintln(os.Stderr, "Warning:", keytext.Printable(text)) // there is no other place to report an error
}

// supervisor decides when the processes of a job are asked to end, and when they are killed.
type supervisor struct {
	setup
	answer
	job      tree
	control  control
	surveyor surveyor
	anchor   *signalLog
	verdict  *verdict    // the last one, or nil
	frozen   []process   // were stopped because the holder is suspended; nil while it runs
	reach    func(stage) // tells the holder of a stage

	direct     chan os.Signal // signals for the supervisor, which count as interrupts: a command may signal its parent
	interrupts chan os.Signal // the holder's requests to end the job
	relayed    chan os.Signal // signals of job control that the holder has got
	forwarded  chan os.Signal // signals for the command of a service
	inquiries  chan struct{}  // requests for a verdict without an interrupt
	verdicts   chan *verdict  // interrupts and inquiries, after sift
	keys       chan os.Signal // relayed signals, after sift
	asleep     chan bool      // whether the holder is suspended, after each change

	lost  <-chan struct{}               // closed when the lock is lost, and nil once that was noticed
	lapse struct{ passed, asleep bool } // is set before lost is closed
}

// verdict describes which processes of a job have just got SIGTERM from somebody else.
type verdict struct {
	// group stands for the processes of the group in which the command has started.
	group       bool
	all         bool
	interrupted bool // false for the answer to an inquiry
}

func newSupervisor(s setup, anchor *os.File) *supervisor {
	return &supervisor{
		setup:      s,
		anchor:     newSignalLog(anchor),
		direct:     make(chan os.Signal, 1),
		interrupts: make(chan os.Signal, 1),
		relayed:    make(chan os.Signal, maxRelayed),
		forwarded:  make(chan os.Signal, maxRelayed),
		reach:      s.Service.reach,
		inquiries:  make(chan struct{}, 1),
		verdicts:   make(chan *verdict),
		keys:       make(chan os.Signal),
		asleep:     make(chan bool, 1),
	}
}

// catchSignals keeps signals from ending a supervisor. The command inherits those that are ignored, as under nohup.
func (g *supervisor) catchSignals() {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGQUIT, syscall.SIGPIPE)
	signal.Notify(g.direct, syscall.SIGTERM)
	if g.NoSIGINT {
		signal.Ignore(syscall.SIGINT)
	} else {
		signal.Notify(g.direct, syscall.SIGINT)
	}
	if !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(g.direct, syscall.SIGHUP)
	}
}

// sift asks the anchor who else has got a signal, and passes the result to wait. It returns when ctx ends.
func (g *supervisor) sift(ctx context.Context) {
	for {
		var direct os.Signal
		v := &verdict{interrupted: true}
		select {
		case <-ctx.Done():
			return
		case direct = <-g.direct:
		case <-g.interrupts:
		case <-g.inquiries:
			v.interrupted = false
		case s := <-g.relayed:
			if s != syscall.SIGINT || !g.anchor.missed(syscall.SIGINT) { // the keyboard signals a whole group
				send(ctx, g.keys, s)
				continue
			}
		}
		time.Sleep(spreadTime)
		if len(g.direct) > 0 {
			direct = <-g.direct
		}
		v.group, _ = g.anchor.saw(syscall.SIGTERM)
		v.all = v.group && direct == syscall.SIGTERM
		v.interrupted = v.interrupted || direct != nil
		send(ctx, g.verdicts, v)
	}
}

func send[T any](ctx context.Context, to chan<- T, value T) {
	select {
	case to <- value:
	case <-ctx.Done():
	}
}

// run starts the command, and takes the job through its phases: running, lingering, asked to end, and killed.
func (g *supervisor) run(c *exec.Cmd) error {
	runtime.LockOSThread() // the command dies with the thread that starts it
	defer runtime.UnlockOSThread()
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, syscall.SIGCHLD)
	defer signal.Stop(exits)
	g.job.lost = g.lost
	if err := g.job.start(c, g.setup); err != nil {
		return err
	}
	g.reach(started)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go g.sift(ctx)
	g.control = newControl(g.setup, &g.job)
	defer g.control.close()
	g.surveyor.job = &g.job
	g.surveyor.schedule(firstSurveyPause)
	undisturbed := func() bool { return !g.Asked && g.lost != nil }
	for pause := time.Millisecond; undisturbed() && g.runs() && g.job.command != 0; pause = min(2*pause, maxPause) {
		var timer <-chan time.Time
		if g.control.lends { // no event tells that the command has changed its group, or that fg was entered
			timer = time.After(pause)
			if g.frozen == nil && !g.control.suspended {
				g.control.lend()
			}
		}
		g.wait(exits, timer)
	}
	g.reach(ending)
	// On a terminal, ^C does not end the background processes of a script.
	g.Asked = g.Asked || g.Code == 128+int(syscall.SIGINT)
	g.surveyor.due = nil
	if undisturbed() && g.Signal == 0 && g.Code != 128+int(syscall.SIGTERM) {
		g.job.inner = nil // the command has ended by itself, and may have started daemons
	}
	linger := func(d time.Duration) bool { return undisturbed() && d < g.Linger }
	if g.poll(linger) || g.poll(g.inquire) || g.poll(g.ask) || g.poll(g.kill) {
		g.Doubt = ""
	}
	g.Spared = (g.Killed || g.Asked) && g.job.walk(func(process) {})
	if g.Killed && !g.job.adopts {
		if pids, _ := processTable(); len(pids) == 0 {
			g.Doubt = unlisted
		}
	}
	if g.job.command == 0 {
		c.Wait() // error ignored: the command was reaped, so this only finishes copying its output
	}
	return nil
}

// inquire is a step of poll that waits for a verdict. A signal can end the command before the supervisor hears of it.
func (g *supervisor) inquire(time.Duration) bool {
	if g.verdict != nil || g.lost == nil {
		return false
	}
	if len(g.inquiries) == 0 {
		g.inquiries <- struct{}{}
	}
	return true
}

// ask is a step of poll that asks the job to end.
func (g *supervisor) ask(elapsed time.Duration) bool {
	g.Cut = g.job.command == 0
	if g.lost != nil {
		g.job.askToEnd(func(p process) bool {
			return g.verdict.all || g.verdict.group && p.group == cmp.Or(g.Anchor, g.job.home)
		})
	}
	return g.lost != nil && elapsed < g.Stop
}

// kill is a step of poll that kills the job, and sets Doubt if that takes too long.
func (g *supervisor) kill(elapsed time.Duration) bool {
	g.Killed = !g.Cut
	if g.job.orphans == nil {
		g.job.orphans = map[int]uint64{}
	}
	if g.job.signal(syscall.SIGKILL, nobody); elapsed < g.Kill {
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
func (g *supervisor) poll(step func(time.Duration) bool) bool {
	for begin, pause := time.Now(), time.Millisecond; g.runs(); pause = min(2*pause, maxPause) {
		if !step(time.Since(begin)) {
			return false
		}
		g.wait(nil, time.After(pause))
	}
	return true
}

// wait waits for one of its arguments, or for news from the holder.
func (g *supervisor) wait(exits <-chan os.Signal, timer <-chan time.Time) {
	select {
	case <-exits:
	case <-timer:
	case <-g.surveyor.due:
		if g.frozen == nil {
			g.surveyor.survey()
		}
		g.surveyor.schedule(min(2*g.surveyor.pause, max(lastSurveyPause, g.MaxBeat)))
	case g.verdict = <-g.verdicts:
		g.Asked = g.Asked || g.verdict.interrupted
	case s := <-g.keys:
		g.Asked = g.Asked || s == syscall.SIGINT && g.job.command == 0
		g.control.relay(s.(syscall.Signal))
	case s := <-g.forwarded:
		if g.job.command != 0 {
			syscall.Kill(g.job.command, s.(syscall.Signal)) // error ignored: it belongs to another user
		}
	case asleep := <-g.asleep:
		g.freeze(asleep)
	case <-g.lost:
		g.lost = nil
		g.Lapsed = g.lapse.passed
		g.Suspended = g.lapse.asleep
	}
}

// freeze stops the running processes of the job, or lets those go on. The supervisor of an inner lock must keep
// running. So must the first process on the terminal of a wrapper: script would stop itself later, or miss its exit.
func (g *supervisor) freeze(on bool) {
	if on {
		stopped, _ := g.job.stop(func(p process) bool { return p.stopped || p.supervisor || p.ownsTerminal }, wrapperWait)
		g.frozen = append([]process{}, stopped...)
		return
	}
	g.control.lend()
	signalEach(g.frozen, syscall.SIGCONT)
	g.frozen = nil
}

// runs reaps the children that have ended, and reports whether a process of the job may be left.
func (g *supervisor) runs() bool {
	for g.job.adopts || g.job.command != 0 {
		child := g.job.command
		if g.job.adopts {
			child = -1 // any
		}
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(child, &status, unix.WNOHANG|unix.WUNTRACED|unix.WCONTINUED, nil)
		switch change := jobControlSignal(status); {
		case pid <= 0:
			return g.job.runs(!errors.Is(err, syscall.ECHILD))
		case pid != g.job.command:
		case change == syscall.SIGCONT:
			g.control.wake()
		case change == 0:
			if g.job.command, g.Code = 0, status.ExitStatus(); status.Signaled() {
				g.Signal = status.Signal()
				g.Code = 128 + int(status.Signal())
			}
			g.control.reclaim()
			g.control.wake()
		case g.frozen == nil && g.lost != nil:
			g.control.stopped(change)
		}
	}
	return g.job.runs(false)
}

// jobControlSignal returns the signal that has stopped or continued a child, or 0 if the child has ended. The methods
// of WaitStatus take SIGSTOP for a continuation on macOS, and each system has its own status for that.
func jobControlSignal(status syscall.WaitStatus) syscall.Signal {
	switch {
	case status == 0xffff || syscall.Signal(status) == syscall.SIGCONT:
		return syscall.SIGCONT
	case status&0x7f == 0x7f:
		return syscall.Signal(status >> 8 & 0xff)
	}
	return 0
}
