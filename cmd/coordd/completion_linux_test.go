package main

import (
	"fmt"
	"io"
	"os"
	osexec "os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/testenv"
)

// TestCompletion sources the scripts for bash, zsh and fish in these shells, and completes lines.
func TestCompletion(t *testing.T) {
	testenv.SkipLong(t)
	cfg := embed.NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	cfg.AdvertiseClientURLs = []string{"http://store.example:2379"}
	node, err := embed.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	if err := node.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	address := strings.TrimPrefix(node.ClientURLs()[0], "http://")
	id := fmt.Sprintf("%x", node.ID())
	lines := []completed{
		{"coordd snapsh", "ot"},
		{"coordd get --command-t", "imeout"},
		{"coordd get --write-out=js", "on"},
		{"coordd get --endpoints=http://sto", "re.example:2379"},
		{"coordd member remove ", id},
		{"etcdctl member rem", "ove"},
	}
	more := []completed{ // the scripts for the other shells call the program in the same way
		{"coordd get -w js", "on"},
		{"coordd --snapshot-cat", "chup-entries"},
		{"coordd --log-level=wa", "rn"},
		{"coordd completion fi", "sh"},
		{"coordd role grant-permission r readw", "rite"},
		{"coordd move-leader --endpoints " + address + " ", id},
		{"etcdctl --write-out=fie", "lds"},
	}
	env := append(programPath(t), "COORDD_ENDPOINTS="+address)
	t.Run("bash", func(t *testing.T) {
		typeLines(t, env, append(lines, more...), []string{"bash", "--norc", "--noprofile", "-i"},
			"source <(coordd completion bash); source <(etcdctl completion bash)")
	})
	t.Run("zsh", func(t *testing.T) {
		typeLines(t, env, lines, []string{"zsh", "-f", "-i"},
			"autoload -Uz compinit; compinit -u; source <(coordd completion zsh); source <(etcdctl completion zsh)")
	})
	t.Run("fish", func(t *testing.T) {
		script := "coordd completion fish | source; etcdctl completion fish | source\n"
		want := ""
		for _, l := range lines {
			script += fmt.Sprintf("complete -C '%s' | string replace -r '\\t.*' ''\n", l.typed) // without the descriptions
			want += l.typed[strings.LastIndex(l.typed, " ")+1:] + l.rest + "\n"
		}
		c := osexec.Command(shell(t, "fish"), "--no-config", "-c", script)
		c.Env = env
		if out, err := c.CombinedOutput(); err != nil || string(out) != want {
			t.Fatalf("%v, got\n%swant\n%s", err, out, want)
		}
	})
}

// completed is a line that a shell completes with the rest.
type completed struct{ typed, rest string }

// typeLines types lines at the prompt of a shell, and presses the tabulator key after each.
func typeLines(t *testing.T, env []string, lines []completed, command []string, setup string) {
	c := osexec.Command(shell(t, command[0]), command[1:]...)
	c.Env = env
	term := startPrompt(t, c)
	term.enter("PS1='> '; " + setup + "; echo rea''dy\n")
	term.wait("ready")
	for _, l := range lines {
		// The keys ^E and ^A go to the end and to the start of the line, which then prints itself.
		term.enter(l.typed + "\t\x05 '.'\x01echo '=' \n")
		term.wait("= " + l.typed + l.rest + " .")
	}
}

// shell returns the path of a shell. If it is not installed, shell skips the test, or fails it if COORDD_TEST_CLIENTS
// is "required".
func shell(t *testing.T, name string) string {
	path, err := osexec.LookPath(name)
	if err != nil {
		if os.Getenv("COORDD_TEST_CLIENTS") == "required" {
			t.Fatalf("not installed: the Debian package %s", name)
		}
		t.Skipf("not installed: the Debian package %s", name)
	}
	return path
}

// programPath returns an environment in which this test binary is coordd and etcdctl.
func programPath(t *testing.T) []string {
	dir := t.TempDir()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"coordd", "etcdctl"} {
		if err := os.Symlink(self, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	return []string{asProgram + "=1", "PATH=" + dir + ":" + os.Getenv("PATH"), "TERM=dumb", "HOME=" + dir, "HISTFILE="}
}

// prompt is a shell on a terminal.
type prompt struct {
	t        *testing.T
	keyboard *os.File
	out      *output
	done     chan int // receives the exit code of the shell
}

func startPrompt(t *testing.T, c *osexec.Cmd) *prompt {
	keyboard, inside := openTerminal(t)
	defer inside.Close()
	if err := unix.IoctlSetWinsize(int(inside.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 50, Col: 500}); err != nil {
		t.Fatal(err)
	}
	c.Stdin, c.Stdout, c.Stderr = inside, inside, inside
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	p := &prompt{t, keyboard, newOutput(), make(chan int, 1)}
	shown := make(chan struct{})
	go func() {
		defer close(shown)
		_, _ = io.Copy(p.out, keyboard) // ends with an error when nobody has the terminal open
	}()
	t.Cleanup(func() {
		_ = c.Process.Kill()
		_ = c.Wait()
		<-shown
	})
	return p
}

// enter types text.
func (p *prompt) enter(text string) {
	if _, err := p.keyboard.WriteString(text); err != nil {
		p.t.Fatal(err)
	}
}

// wait waits until the terminal shows text.
func (p *prompt) wait(text string) {
	p.t.Helper()
	p.out.wait(p.t, text, 1, p.done)
}
