package manual

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/cluster"
)

// waitTimeout is the longest time for a command on a busy machine. One of them compiles the program.
const waitTimeout = 5 * time.Minute

// step is a command of a page.
type step struct {
	command string
	output  *regexp.Regexp // nil if the page does not show the output
	stays   bool           // whether the command runs until it is interrupted
}

// steps returns the commands of a block of the language sh or console.
func steps(b block) []step {
	var all []step
	text := strings.ReplaceAll(b.text, "\\\n", "")
	if b.language == "sh" {
		for line := range strings.Lines(text) {
			all = append(all, step{command: line, stays: strings.Contains(line, "^C")})
		}
		return all
	}
	for _, part := range strings.Split("\n"+text, "\n$ ")[1:] {
		command, output, _ := strings.Cut(part, "\n")
		if input, rest, ok := strings.Cut(output+"\n", "\nEOF\n"); ok && strings.HasSuffix(command, "<<'EOF'") {
			command, output = command+"\n"+input+"\nEOF", rest
		}
		if strings.HasPrefix(output, "Error: ") {
			command = "! " + command + " 2>&1"
		}
		output, stays := strings.CutSuffix(strings.TrimSpace(output), "^C")
		pattern := strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSpace(output)), "…", ".*")
		all = append(all, step{command, regexp.MustCompile(`(?s)^` + pattern + `\s*$`), stays})
	}
	return all
}

// terminal runs commands in a directory of its own, which also has the program as bin/coordd.
type terminal struct {
	t       *testing.T
	dir     string
	env     []string
	replace *strings.Replacer
	enter   []string // precedes each command, to run it in the namespaces of a machine
}

// newTerminal returns a terminal whose commands connect to endpoint. It replaces the old texts of
// the pairs in oldnew by the new ones, in commands and files.
func newTerminal(t *testing.T, endpoint string, oldnew ...string) *terminal {
	t.Helper()
	dir := t.TempDir()
	bin := filepath.Join(dir, "bin")
	if err := errors.Join(os.Mkdir(bin, 0o700), os.Symlink(cluster.Program(t), filepath.Join(bin, "coordd"))); err != nil {
		t.Fatal(err)
	}
	env := slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "ETCD") || strings.HasPrefix(v, "COORDD_")
	})
	env = append(env, "PATH="+bin+":"+os.Getenv("PATH"), "no_proxy=*", cluster.SelfChecks(),
		"COORDD_ENDPOINTS="+endpoint, "COORDD_DIAL_TIMEOUT=1m", "COORDD_COMMAND_TIMEOUT=1m")
	return &terminal{t: t, dir: dir, env: env, replace: strings.NewReplacer(oldnew...)}
}

// defaultPort matches the ports that a cluster outside of the test may use.
var defaultPort = regexp.MustCompile(`:(2379|2380)\b`)

// adapt returns a text of a page with the addresses of the test.
func (x *terminal) adapt(text string) string {
	x.t.Helper()
	text = x.replace.Replace(text)
	if x.enter == nil && defaultPort.MatchString(text) {
		x.t.Fatalf("the test has no replacement for an address in: %s", text)
	}
	return text
}

// follow runs the commands of the blocks, and writes their files. After a block without outputs, it
// waits until the endpoint is healthy, because the block may have started a member.
func (x *terminal) follow(blocks ...block) {
	x.t.Helper()
	for _, b := range blocks {
		if b.language == "yaml" {
			name, _, _ := strings.Cut(strings.TrimPrefix(b.text, "# "), "\n")
			if err := os.WriteFile(filepath.Join(x.dir, name), []byte(x.adapt(b.text)), 0o600); err != nil {
				x.t.Fatal(err)
			}
			continue
		}
		for _, s := range steps(b) {
			if err := x.run(s); err != nil {
				x.t.Fatal(err)
			}
		}
		if b.language == "sh" {
			x.awaitHealth()
		}
	}
}

func (x *terminal) awaitHealth() {
	x.t.Helper()
	cluster.Eventually(x.t, cluster.StartLimit, func() error { return x.run(step{command: "coordd endpoint health"}) })
}

// run runs a command until it ends, or until it has printed its output if it stays.
func (x *terminal) run(s step) error {
	x.t.Helper()
	if strings.HasPrefix(s.command, "curl ") {
		x.need("curl")
	}
	p := x.start(x.adapt(s.command))
	check := func() error {
		if got := p.text("stdout"); s.output != nil && !s.output.MatchString(got) {
			return fmt.Errorf("%s\nwant: %s", p, s.output)
		}
		return nil
	}
	if s.stays {
		x.t.Cleanup(func() {
			select {
			case <-p.done:
				x.t.Errorf("ended before it was interrupted: %s", p)
			default:
			}
		})
		return cluster.Poll(x.t.Context(), cluster.StartLimit, check)
	}
	if <-p.done; p.err != nil {
		return fmt.Errorf("%w: %s", p.err, p)
	}
	return check()
}

// need skips the test if a program is missing, or fails it if COORDD_TEST_CLIENTS is "required".
func (x *terminal) need(program string) {
	x.t.Helper()
	if _, err := exec.LookPath(program); err != nil && os.Getenv("COORDD_TEST_CLIENTS") == "required" {
		x.t.Fatal(err)
	} else if err != nil {
		x.t.Skip(err)
	}
}

// process is a command of a terminal.
type process struct {
	command string
	dir     string // has the files stdout and stderr
	handle  *os.Process
	done    chan struct{}
	err     error // valid when done is closed
}

// start starts a command. Its processes are killed at the end of the test.
func (x *terminal) start(command string) *process {
	x.t.Helper()
	p := &process{command: command, dir: x.t.TempDir(), done: make(chan struct{})}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	// The last command of the script replaces the shell, so Pdeathsig applies to it.
	args := slices.Concat(x.enter, []string{"bash", "-c", command})
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Env = x.dir, x.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	stdout, errOut := os.Create(filepath.Join(p.dir, "stdout"))
	stderr, errErr := os.Create(filepath.Join(p.dir, "stderr"))
	cmd.Stdout, cmd.Stderr = stdout, stderr
	if err := errors.Join(errOut, errErr, cmd.Start(), stdout.Close(), stderr.Close()); err != nil {
		cancel()
		x.t.Fatal(err)
	}
	p.handle = cmd.Process
	go func() {
		p.err = cmd.Wait()
		close(p.done)
	}()
	x.t.Cleanup(func() {
		cancel()
		<-p.done
	})
	return p
}

// text returns what the process has written to "stdout" or "stderr".
func (p *process) text(name string) string {
	text, err := os.ReadFile(filepath.Join(p.dir, name))
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// String returns the command and its output.
func (p *process) String() string {
	return fmt.Sprintf("%s\nstdout:\n%sstderr:\n%s", p.command, p.text("stdout"), cluster.Tail(p.text("stderr"), 10))
}
