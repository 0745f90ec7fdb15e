package portable

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testport"
)

// limit is the longest time for one step on a busy machine.
const limit = 3 * time.Minute

// command returns a command of the program, without the settings of the user's environment.
func command(ctx context.Context, t *testing.T, args ...string) *exec.Cmd {
	program := os.Getenv("COORDD_BINARY")
	if program == "" {
		t.Fatal("set COORDD_BINARY to the absolute path of the program")
	}
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "COORDD_") || strings.HasPrefix(v, "ETCD")
	})
	cmd.Env = append(cmd.Env, "COORDD_VERIFY=all")
	return cmd
}

// try runs a command, and returns its output.
func try(t *testing.T, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	out, err := command(ctx, t, args...).CombinedOutput()
	return string(out), err
}

// run is like try for a command that must succeed.
func run(t *testing.T, args ...string) string {
	t.Helper()
	out, err := try(t, args...)
	if err != nil {
		t.Fatalf("%q: %v\n%s", args, err, out)
	}
	return out
}

// refused runs a command that must fail with a text.
func refused(t *testing.T, want string, args ...string) {
	t.Helper()
	if out, err := try(t, args...); err == nil || !strings.Contains(out, want) {
		t.Errorf("%q: %v, want a failure with %q:\n%s", args, err, want, out)
	}
}

// eventually waits until a condition holds.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for begin := time.Now(); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Since(begin) > limit {
			t.Fatalf("waited %v for %s", limit, what)
		}
	}
}

// process is a command that runs until it is killed, or until the test ends.
type process struct {
	t      *testing.T
	log    string
	cancel context.CancelFunc
	ended  context.Context
}

func start(t *testing.T, args ...string) *process {
	log := must.Get(os.Create(filepath.Join(t.TempDir(), "log")))(t)
	defer log.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cmd := command(ctx, t, args...)
	cmd.Stdout = log
	cmd.Stderr = log
	must.OK(t, cmd.Start())
	ended, end := context.WithCancelCause(context.Background())
	go func() { end(cmd.Wait()) }()
	p := &process{
		t:      t,
		log:    log.Name(),
		cancel: cancel,
		ended:  ended,
	}
	t.Cleanup(func() {
		if p.kill(); t.Failed() {
			out := p.output()
			t.Logf("end of the output of %q:\n%s", args, out[max(0, len(out)-3000):])
		}
	})
	return p
}

func (p *process) kill() {
	p.cancel()
	<-p.ended.Done()
}

func (p *process) output() string { return string(must.Get(os.ReadFile(p.log))(p.t)) }

// await waits until the process has printed a text.
func (p *process) await(text string) {
	p.t.Helper()
	eventually(p.t, text, func() bool {
		if p.ended.Err() != nil {
			p.t.Fatalf("the process has ended before %q: %v", text, context.Cause(p.ended))
		}
		return strings.Contains(p.output(), text)
	})
}

// member has the settings of a member, and its last process.
type member struct {
	*process
	t            *testing.T
	name, dir    string
	client, peer string
}

func newMember(t *testing.T, name string) *member {
	return &member{
		t:      t,
		name:   name,
		dir:    filepath.Join(t.TempDir(), "data of "+name),
		client: "http://" + testport.Address(t),
		peer:   "http://" + testport.Address(t),
	}
}

func (m *member) flags(more ...string) []string {
	return append([]string{
		"--name", m.name,
		"--data-dir", m.dir,
		"--listen-client-urls", m.client,
		"--advertise-client-urls", m.client,
		"--listen-peer-urls", m.peer,
		"--initial-advertise-peer-urls", m.peer,
	}, more...)
}

// start starts the member, and waits until it serves.
func (m *member) start(flags ...string) {
	m.t.Helper()
	m.process = start(m.t, m.flags(flags...)...)
	m.await("ready to serve client requests")
}

// call runs a command with the member as its endpoint.
func (m *member) call(args ...string) string {
	m.t.Helper()
	return run(m.t, append(args, "--endpoints", m.client, fmt.Sprint("--command-timeout=", limit))...)
}

// expect checks the value of the key k.
func (m *member) expect(want string) {
	m.t.Helper()
	if got := m.call("get", "k"); !strings.Contains(got, "k\n"+want+"\n") {
		m.t.Errorf("%s has %q, want %s", m.name, got, want)
	}
}

func (m *member) dataFile() string { return filepath.Join(m.dir, "member", "snap", "db") }

// expectLean checks that the data file has at most a size, and that no replaced file stays beside it.
func (m *member) expectLean(size int64) {
	m.t.Helper()
	if got := must.Get(os.Stat(m.dataFile()))(m.t).Size(); got > size {
		m.t.Errorf("the data file of %s has %d bytes, want at most %d", m.name, got, size)
	}
	eventually(m.t, "the deletion of the replaced files of "+m.name, func() bool {
		return len(must.Get(filepath.Glob(m.dataFile()+".*"))(m.t)) == 0
	})
}
