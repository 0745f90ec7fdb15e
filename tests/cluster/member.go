package cluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testport"
)

// StartLimit is the longest time that a member may take to be ready, on a busy machine.
const StartLimit = 60 * time.Second

// readyText is in the log of a member that serves.
const readyText = "ready to serve client requests"

// Member is one process of a cluster.
type Member struct {
	Name      string
	Dir       string // data directory
	ClientURL string
	PeerURL   string // URL on which it listens for other members
	// Advertised is the URL that the other members use, if it is not PeerURL.
	Advertised string
	// Launch, if set, may change the command before each start. The function that it returns is
	// called after the start.
	Launch func(cmd *exec.Cmd) (started func(), err error)

	program string
	args    []string
	extra   []string // see Use
	logPath string
	// selfChecks is the assignment of COORDD_VERIFY.
	selfChecks string

	mu      sync.Mutex
	cmd     *exec.Cmd     // nil if no process is running
	exited  chan struct{} // closed when cmd has ended
	begin   int64         // offset of cmd's output in the log
	stopped bool          // by SIGSTOP
}

// NewMember returns a member that has not been started. It is the only one of its cluster unless
// the arguments say otherwise. It ends with the test.
func NewMember(t testing.TB, name string, args ...string) *Member {
	t.Helper()
	ports := FreePorts(t, 2)
	dir := t.TempDir()
	m := &Member{
		Name: name, Dir: filepath.Join(dir, "data"), logPath: filepath.Join(dir, "log"), program: Program(t),
		ClientURL: fmt.Sprintf("http://127.0.0.1:%d", ports[0]), PeerURL: fmt.Sprintf("http://127.0.0.1:%d", ports[1]),
	}
	m.args = args
	m.selfChecks = selfChecksOf(t)
	t.Cleanup(func() {
		m.Kill()
		if t.Failed() {
			m.report(t)
		}
	})
	return m
}

// Args returns the arguments of the program.
func (m *Member) Args() []string {
	return slices.Concat([]string{
		"--name", m.Name, "--data-dir", m.Dir,
		"--listen-client-urls", m.ClientURL, "--advertise-client-urls", m.ClientURL,
		"--listen-peer-urls", m.PeerURL, "--initial-advertise-peer-urls", m.advertised(),
	}, m.args, m.extra)
}

// Use sets the program for the next starts, and additional arguments for it. The member must not be
// started at the same time.
func (m *Member) Use(program string, args ...string) { m.program, m.extra = program, args }

func (m *Member) advertised() string {
	if m.Advertised != "" {
		return m.Advertised
	}
	return m.PeerURL
}

// Start starts the process and does not wait until it is ready. It fails if the process is already
// running.
func (m *Member) Start() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cmd != nil {
		return fmt.Errorf("member %s is already running", m.Name)
	}
	file, err := os.OpenFile(m.logPath, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer file.Close() // the process has its own descriptor
	if m.begin, err = file.Seek(0, io.SeekEnd); err != nil {
		return err
	}
	cmd := exec.Command(m.program, m.Args()...)
	cmd.Stdout, cmd.Stderr, cmd.Env = file, file, environment(m.selfChecks)
	cmd.SysProcAttr = childAttributes()
	if err := m.launch(cmd); err != nil {
		return err
	}
	exited := make(chan struct{})
	m.cmd, m.exited, m.stopped = cmd, exited, false
	go func() {
		_ = cmd.Wait() // the result is in cmd.ProcessState
		close(exited)
	}()
	return nil
}

// launch starts a command, through Launch if it is set.
func (m *Member) launch(cmd *exec.Cmd) error {
	if m.Launch == nil {
		return cmd.Start()
	}
	started, err := m.Launch(cmd)
	if err != nil {
		return err
	}
	err = cmd.Start()
	started()
	return err
}

// Pid returns the id of the process, or 0 if none was started after the last one ended.
func (m *Member) Pid() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cmd == nil {
		return 0
	}
	return m.cmd.Process.Pid
}

// WaitReady waits until the member serves.
func (m *Member) WaitReady(limit time.Duration) error {
	end := time.Now().Add(limit)
	for !strings.Contains(m.Log(), readyText) {
		switch {
		case !m.Running():
			return fmt.Errorf("member %s ended before it was ready: %s", m.Name, Tail(m.Log(), 3))
		case time.Now().After(end):
			return fmt.Errorf("member %s is not ready after %v", m.Name, limit)
		}
		time.Sleep(5 * time.Millisecond)
	}
	return nil
}

// WaitsForSpace reports whether the member does not serve because its disk was full.
func (m *Member) WaitsForSpace() bool {
	log := m.Log()
	return strings.LastIndex(log, "waiting for space") > strings.LastIndex(log, readyText)
}

// Restart calls Start and waits until the member is ready.
func (m *Member) Restart(t testing.TB) {
	t.Helper()
	if err := m.Start(); err != nil {
		t.Fatal(err)
	}
	if err := m.WaitReady(StartLimit); err != nil {
		t.Fatal(err)
	}
}

// Running reports whether the process is running. A paused process counts as running.
func (m *Member) Running() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cmd == nil {
		return false
	}
	select {
	case <-m.exited:
		return false
	default:
		return true
	}
}

// Kill ends the process with SIGKILL and waits for its end. The process may have ended before.
func (m *Member) Kill() { m.end(syscall.SIGKILL) }

// Stop ends the process with SIGTERM, waits for its end, and returns its state.
func (m *Member) Stop() *os.ProcessState {
	m.Resume()
	return m.end(syscall.SIGTERM)
}

// Wait waits until the process ends by itself, and returns its exit code.
func (m *Member) Wait(limit time.Duration) (int, error) {
	m.mu.Lock()
	exited := m.exited
	m.mu.Unlock()
	select {
	case <-exited:
		return m.end(syscall.SIGKILL).ExitCode(), nil
	case <-time.After(limit):
		return 0, fmt.Errorf("member %s is still running after %v", m.Name, limit)
	}
}

// AwaitEnd waits until the process has ended, and returns its state. It returns nil after limit, or if
// there is no process. Unlike Wait, it keeps the process, so Kill must precede the next start.
func (m *Member) AwaitEnd(limit time.Duration) *os.ProcessState {
	m.mu.Lock()
	cmd, exited := m.cmd, m.exited
	m.mu.Unlock()
	if cmd == nil {
		return nil
	}
	select {
	case <-exited:
		return cmd.ProcessState
	case <-time.After(limit):
		return nil
	}
}

func (m *Member) end(s syscall.Signal) *os.ProcessState {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cmd == nil {
		return nil
	}
	_ = m.cmd.Process.Signal(s) // the process may have ended already
	<-m.exited
	state := m.cmd.ProcessState
	m.cmd = nil
	return state
}

// Pause stops the process with SIGSTOP until Resume.
func (m *Member) Pause() { m.signal(syscall.SIGSTOP, true) }

// Resume ends a pause. It does nothing if the process is not paused.
func (m *Member) Resume() { m.signal(syscall.SIGCONT, false) }

// Signal sends a signal to the process, if there is one. SIGSTOP is like Pause, and SIGCONT like Resume.
func (m *Member) Signal(s syscall.Signal) {
	if s == syscall.SIGSTOP || s == syscall.SIGCONT {
		m.signal(s, s == syscall.SIGSTOP)
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cmd != nil {
		_ = m.cmd.Process.Signal(s) // the process may have ended already
	}
}

func (m *Member) signal(s syscall.Signal, stopped bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cmd == nil || m.stopped == stopped {
		return
	}
	if m.cmd.Process.Signal(s) == nil {
		m.stopped = stopped
	}
	if m.stopped {
		AwaitStopped(m.cmd.Process.Pid)
	}
}

// Paused reports whether the process is paused.
func (m *Member) Paused() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cmd != nil && m.stopped
}

// Log returns the output of the process since its last start.
func (m *Member) Log() string {
	m.mu.Lock()
	begin := m.begin
	m.mu.Unlock()
	all, err := os.ReadFile(m.logPath)
	if err != nil || int64(len(all)) < begin {
		return ""
	}
	return string(all[begin:])
}

// WholeLog returns the output of all processes that the member has had.
func (m *Member) WholeLog() string {
	all, _ := os.ReadFile(m.logPath) // empty before the first start
	return string(all)
}

// Crashed returns an error if the log of this member contains traces of a panic.
func (m *Member) Crashed() error {
	all, err := os.ReadFile(m.logPath)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return Crash(string(all))
}

// Crash returns an error if the output of a program contains traces of a panic.
func Crash(output string) error {
	for _, mark := range []string{"goroutine ", "panic:", "fatal error:", "SIGSEGV"} {
		if i := strings.Index(output, mark); i >= 0 {
			return fmt.Errorf("the program crashed: %s", output[i:min(i+2000, len(output))])
		}
	}
	return nil
}

// report prints the end of the log and keeps a copy of it.
func (m *Member) report(t testing.TB) {
	all, err := os.ReadFile(m.logPath)
	if err != nil {
		return // the member was never started
	}
	t.Logf("end of the log of %s:\n%s", m.Name, Tail(string(all), 25))
	if dir := Artifacts(t); dir != "" {
		if err := os.WriteFile(filepath.Join(dir, m.Name+".log"), all, 0o600); err != nil {
			t.Log(err)
		}
	}
}

// Tail returns the last n lines of a text.
func Tail(text string, n int) string {
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// FreePorts returns free ports of the loopback interface. They are reserved until the test ends, so
// they remain free while a killed member is down.
func FreePorts(t testing.TB, n int) []int {
	t.Helper()
	ports := make([]int, n)
	for i := range ports {
		ports[i] = testport.Reserve(t, 1)
	}
	return ports
}
