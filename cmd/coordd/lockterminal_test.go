//go:build linux

package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	osexec "os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// edit reports keys and sizes of the window in raw mode until q is typed. On ^Z it suspends its group, as vi does.
func edit() {
	events, keys := make(chan os.Signal, 8), make(chan byte)
	signal.Notify(events, syscall.SIGWINCH, syscall.SIGCONT)
	cooked, _ := term.MakeRaw(0)
	defer term.Restore(0, cooked)
	read := func() {
		key := []byte{'q'}
		_, _ = os.Stdin.Read(key)
		keys <- key[0]
	}
	fmt.Print("<ready>")
	go read()
	for suspended := false; ; {
		select {
		case s := <-events:
			if width, _, _ := term.GetSize(0); s == syscall.SIGWINCH {
				fmt.Printf("<width %d>", width)
			} else if suspended {
				suspended = false
				_, _ = term.MakeRaw(0)
				fmt.Print("<redrawn>")
				go read()
			}
		case key := <-keys:
			switch key {
			case 'q':
				return
			case ctrlZ[0]:
				suspended = true
				_, _ = term.Restore(0, cooked), syscall.Kill(0, syscall.SIGTSTP)
			default:
				fmt.Printf("<key %d>", key)
				go read()
			}
		}
	}
}

const ctrlC, ctrlZ, ctrlBackslash = "\x03", "\x1a", "\x1c"

// terminalScripts are the other programs of the tests. All report what they see in angle brackets.
var terminalScripts = map[string]string{
	// ask repeats the lines of the terminal. It evaluates its argument first.
	"ask": `eval "$1"; echo $$ >pid; echo '<ready>'
		while s=; do
			if read -r line </dev/tty; then [ "$line" = end ] && exit 3; echo "<got $line>"
			elif [ -z "$s" ]; then echo '<no input>'; exit 9; fi
		done`,
	// busy does not use the terminal. It ends after releasesFifo.
	"busy":    `echo $$ >pid; echo '<ready>'; read -r _ <>fifo`,
	"careful": `exec ask 'trap "s=1; echo \<INT\>" INT; trap "s=1; echo \<QUIT\>" QUIT'`,
	// talk passes a line of the terminal to pager, which then reads one itself, and lets talk end.
	"talk":   `read -r line; echo "$line"; read -r _ <fifo`,
	"pager":  `read -r line; echo "<got $line>"; read -r line </dev/tty; echo "<paged $line>"; echo >fifo`,
	"script": `exec bash -c '"$@"; echo "<next $?>"' script "$@"`,
	"editor": `unset ` + asProgram + `; AS_EDITOR=1 exec coordd -test.run=TestLockIsTransparentInTerminal`,
	"modes":  `if stty -a | grep -q -e -icanon; then echo '<raw>'; else echo '<cooked>'; fi`,
}

// person uses a program in a pseudo-terminal.
type person struct {
	t        *testing.T
	dir      string
	shell    int
	keyboard *os.File
	screen   *bufio.Reader
	seen     bytes.Buffer
}

// sitDown starts an interactive shell, whose prompt is the last exit code. $L is the lock, or empty.
func sitDown(t *testing.T, programs, lock string) *person {
	keyboard, inside := openTerminal(t)
	p := &person{t: t, dir: t.TempDir(), keyboard: keyboard}
	p.screen = bufio.NewReader(io.TeeReader(keyboard, &p.seen))
	c := osexec.Command("bash", "--norc", "--noprofile", "--noediting", "-i")
	c.Dir, c.Stdin, c.Stdout, c.Stderr = p.dir, inside, inside, inside
	c.Env = []string{"PATH=" + programs + ":" + os.Getenv("PATH"), "PS1=<$?>", "L=" + lock, "HISTFILE="}
	c.Env = append(c.Env, asProgram+"=1")
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	must.OK(t, syscall.Mkfifo(filepath.Join(p.dir, "fifo"), 0o600), c.Start(), inside.Close())
	p.shell = c.Process.Pid
	t.Cleanup(func() {
		for _, pid := range p.processes() {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		_ = c.Wait()
	})
	p.does("<0>")
	return p
}

// does performs steps. A step in angle brackets must be the next report, a function is called, and the rest is typed.
func (p *person) does(steps ...any) {
	p.t.Helper()
	for _, step := range steps {
		if action, ok := step.(func(*person)); ok {
			action(p)
		} else if text := step.(string); text[0] != '<' {
			if text == ctrlZ {
				p.until("the guards to rest", p.guardsRest)
			}
			must.Get(p.keyboard.WriteString(text))(p.t)
		} else if got := p.nextReport(); got != text {
			p.t.Fatalf("got %s, want %s. The screen:\n%s", got, text, &p.seen)
		}
	}
}

func (p *person) nextReport() string {
	must.OK(p.t, p.keyboard.SetReadDeadline(time.Now().Add(time.Minute)))
	if _, err := p.screen.ReadString('<'); err != nil {
		return err.Error()
	}
	report, _ := p.screen.ReadString('>')
	// SIGSTOP suspends lock. For a pipeline whose first program has ended, bash reports no signal.
	for _, s := range []syscall.Signal{syscall.SIGTSTP, syscall.SIGSTOP, 0} {
		if report == fmt.Sprint(128+int(s), ">") {
			return "<stopped>"
		}
	}
	return "<" + report
}

// job returns the id of the last script that has written it.
func (p *person) job() int {
	text := must.Get(os.ReadFile(filepath.Join(p.dir, "pid")))(p.t)
	return must.Get(strconv.Atoi(string(bytes.TrimSpace(text))))(p.t)
}

// jobState returns the state of the job, as in ps. It is X after its end.
func (p *person) jobState() string {
	stat, _ := os.ReadFile(fmt.Sprint("/proc/", p.job(), "/stat"))
	if _, after, ok := strings.Cut(string(stat), ") "); ok && after[0] != 'Z' {
		return after[:1]
	}
	return "X"
}

func (p *person) until(what string, ok func() bool) {
	tick := time.Tick(5 * time.Millisecond)
	for limit := time.Now().Add(time.Minute); !ok(); <-tick {
		if time.Now().After(limit) {
			p.t.Fatalf("waiting for %s. The screen:\n%s", what, &p.seen)
		}
	}
}

// guardsRest reports whether all threads of the guards sleep. A guard lends the terminal and then continues the job, so
// it would undo a ^Z between these two system calls.
func (p *person) guardsRest() bool {
	for _, pid := range p.processes() {
		if name, _ := os.ReadFile(fmt.Sprint("/proc/", pid, "/comm")); string(name) != "lock-guard\n" {
			continue
		}
		threads, _ := filepath.Glob(fmt.Sprint("/proc/", pid, "/task/*/stat"))
		for _, thread := range threads {
			if stat, _ := os.ReadFile(thread); !bytes.Contains(stat, []byte(") S ")) {
				return false
			}
		}
	}
	return true
}

// processes returns the ids of the processes in the shell's session.
func (p *person) processes() (pids []int) {
	all, _ := os.ReadDir("/proc")
	for _, entry := range all {
		pid, err := strconv.Atoi(entry.Name())
		if session, _ := unix.Getsid(pid); err == nil && session == p.shell {
			pids = append(pids, pid)
		}
	}
	return pids
}

func jobIs(state string) func(*person) {
	return func(p *person) { p.until("the state "+state, func() bool { return p.jobState() == state }) }
}

func (p *person) control(f func(fd int)) {
	must.OK(p.t, must.Get(p.keyboard.SyscallConn())(p.t).Control(func(fd uintptr) { f(int(fd)) }))
}

func (p *person) foreground() (group int) {
	p.control(func(fd int) { group = int(must.Get(unix.IoctlGetUint32(fd, unix.TIOCGPGRP))(p.t)) })
	return group
}

// leavesPrompt waits until the shell has given the terminal to a job.
func leavesPrompt(p *person) { p.until("fg", func() bool { return p.foreground() != p.shell }) }

// inForeground waits until the group of the job has the terminal.
func inForeground(p *person) {
	p.until("the job's turn", func() bool { return p.foreground() == must.Get(unix.Getpgid(p.job()))(p.t) })
}

func widens(p *person) {
	p.control(func(fd int) { must.OK(p.t, unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 30, Col: 99})) })
}

func releasesFifo(p *person) {
	must.OK(p.t, os.WriteFile(filepath.Join(p.dir, "fifo"), []byte("\n"), 0))
}

// terminalLab starts a server. It returns a directory with the programs, and the command lock without a name.
func terminalLab(t *testing.T) (programs, lock string) {
	testenv.SkipLong(t)
	err := osexec.Command("bash", "-c", "type stty && timeout --version | grep -q GNU").Run()
	if err != nil && os.Getenv("COORDD_TEST_CLIENTS") != "required" {
		t.Skip("needs bash and GNU coreutils:", err)
	}
	programs = t.TempDir()
	self := must.Get(os.Executable())(t)
	must.OK(t, os.Symlink(self, filepath.Join(programs, "coordd")))
	for name, text := range terminalScripts {
		must.OK(t, os.WriteFile(filepath.Join(programs, name), []byte("#!/bin/sh\n"+text+"\n"), 0o700))
	}
	args, url := serverFlags(t)
	out, done, stop := background(t, args...)
	t.Cleanup(func() { stop() })
	out.wait(t, `"msg":"ready to serve client requests"`, 1, done)
	return programs, "coordd lock --command-timeout 1m --ttl 600 --endpoints " + url
}

// Each row runs without and with lock, and must give the same reports. The test binary also acts as the editor.
func TestLockIsTransparentInTerminal(t *testing.T) {
	if os.Getenv("AS_EDITOR") != "" {
		edit()
		syscall.Exit(4)
	}
	programs, lock := terminalLab(t)
	asleep, stopped := jobIs("S"), jobIs("T")
	answers := func(then ...any) []any { return append([]any{"<ready>", "a\n", "<got a>", asleep}, then...) }
	pauses := answers(ctrlZ, "<stopped>", stopped, "fg\n", "b\n", "<got b>", ctrlZ, "<stopped>", stopped, "fg\n", "c\n",
		"<got c>", "end\n", "<3>")
	edits := []any{
		"<ready>", ctrlC, "<key 3>", widens, "<width 99>", ctrlZ, "<stopped>", "modes\n", "<cooked>", "<0>", "fg\n",
		"<redrawn>", "x", "<key 120>", "q", "<4>", "modes\n", "<cooked>",
	}
	resumes := []any{
		"<ready>", inForeground, ctrlZ, "<stopped>", stopped, "bg\n", "<0>", asleep, "fg\n", leavesPrompt, releasesFifo,
		"<0>",
	}
	pages := []any{"a\n", "<got a>", "b\n", "<paged b>", "<0>"}
	shell := []any{
		"<0>", "ask\n", "<ready>", ctrlZ, "<stopped>", stopped, "fg\n", "a\n", "<got a>", ctrlC, "<130>",
		"exit 5\n", "<5>",
	}
	for i, row := range []struct {
		name, line string
		steps      []any
	}{
		{"input", "$L ask", answers("end\n", "<3>")},
		{"end of input", "$L ask", answers("\x04", "<no input>", "<9>")},
		{"interrupt", "$L ask", answers(ctrlC, "<130>")},
		{"quit", "ulimit -c 0; $L ask", answers(ctrlBackslash, "<131>")},
		{"handled keys", "$L careful", answers(ctrlC, "<INT>", asleep, ctrlBackslash, "<QUIT>", asleep, ctrlC, "<INT>",
			"end\n", "<3>")},
		{"suspend", "$L ask", pauses},
		{"ignored suspend", `$L ask 'trap "" TSTP'`, answers(ctrlZ, "b\n", "<got b>", "end\n", "<3>")},
		{"suspends itself", "$L ask 'kill -STOP $$'", []any{"<stopped>", "fg\n", "<ready>", "end\n", "<3>"}},
		{"ignored interrupt", `sh -c 'trap "" INT; exec $L ask'`, answers(ctrlC, "b\n", "<got b>", "end\n", "<3>")},
		{"background", "$L busy", resumes},
		{"prompt in background", "$L ask & wait; fg", answers("end\n", "<3>")},
		{"loop", "for i in 1 2; do $L ask; done", answers(ctrlC, "<130>")},

		{"timeout, input", "$L timeout 1h ask", answers("end\n", "<3>")},
		{"timeout, interrupt", "$L timeout 1h busy", []any{"<ready>", asleep, ctrlC, "<130>"}},
		{"timeout, suspend", "$L timeout 1h ask", pauses},
		{"timeout, background", "$L timeout 1h busy", resumes},
		{"timeout, late prompt", "$L timeout 1h ask busy & read; fg", append([]any{"<ready>", "\n", leavesPrompt,
			releasesFifo}, answers("end\n", "<3>")...)},
		{"timeout, expiry", "$L timeout 0.1 sleep 600", []any{"<124>"}},
		{"timeout, pipe behind", "$L timeout 1h ask | cat", append(pauses[:len(pauses)-1:len(pauses)-1], "<0>")},
		{"timeout, pager", "$L timeout 1h talk | pager", pages},
		{"timeout, pipe in front", "true | $L timeout 1h ask", []any{"<ready>", stopped}},

		{"pipe in front", "echo data | $L ask", pauses},
		{"pipe in front, interrupt", "echo data | $L ask", answers(ctrlC, "<130>")},
		{"data and prompt", `echo data | $L ask 'read d; printf "\74$d\76"'`,
			[]any{"<data>", "<ready>", "end\n", "<3>"}},
		{"pager", "$L talk | pager", pages},

		{"script, interrupt", "script $L ask", answers(ctrlC, "<130>")},
		{"script, handled interrupt", "script $L careful", answers(ctrlC, "<INT>", "end\n", "<next 3>", "<0>")},
		{"no job control", "exec $L ask", answers(ctrlZ, "b\n", "<got b>", ctrlZ, "c\n", "<got c>")},
		{"no job control, timeout", "exec $L timeout 1h ask", answers(ctrlZ, "b\n", "<got b>")},
		{"no job control, script", "exec script $L ask", answers(ctrlZ, "b\n", "<got b>", "end\n", "<next 3>")},
		{"no job control, pipe", `exec sh -c '$L ask "trap \"\" TSTP" | cat'`, answers(ctrlZ, "b\n", "<got b>")},
		{"two locks", "$L ${L:+$L-inner} timeout --foreground 1h ask", pauses},

		{"shell", "$L env PS1='\\074$?\\076' bash --norc --noediting", shell},
		{"editor", "$L editor", edits},
		{"editor, timeout", "$L timeout 1h editor", edits},
	} {
		for _, lock := range []string{"", fmt.Sprint(lock, " row", i)} {
			t.Run(fmt.Sprint(row.name, "/lock=", lock != ""), func(t *testing.T) {
				p := sitDown(t, programs, lock)
				p.does(row.line + "\n")
				p.does(row.steps...)
			})
		}
	}
}

// The job has two groups, of which ^Z reaches one. Its end must come before the next holder's start.
func TestSuspendedLockEndsItsJob(t *testing.T) {
	programs, lock := terminalLab(t)
	p := sitDown(t, programs, lock)
	p.does("$L --ttl 5 m sh -c 'timeout 1h busy; :'\n", "<ready>", ctrlZ, "<stopped>", jobIs("T"),
		`$L m sh -c 'test ! -e /proc/$(cat pid)'`+"\n", "<0>", "wait; modes\n", "<cooked>")
	if !strings.Contains(p.seen.String(), "while this process was suspended") {
		t.Errorf("the screen does not name the cause:\n%s", &p.seen)
	}
}

func TestLostLockRestoresTerminal(t *testing.T) {
	programs, lock := terminalLab(t)
	revokes := func(*person) {
		url := lock[strings.Index(lock, "http"):]
		if code, _, text := exec(t, nil, "del", "--prefix", "m/", "--endpoints", url); code != 0 {
			t.Fatal(text)
		}
	}
	sitDown(t, programs, lock).does("$L m timeout 1h editor\n", "<ready>", revokes, "<1>", "modes\n", "<cooked>")
}

// A supervisor that runs in a terminal signals lock alone, which the keyboard cannot do.
func TestLockTellsInterruptFromKeyboard(t *testing.T) {
	programs, lock := terminalLab(t)
	interrupts := func(p *person) {
		pid := strings.TrimSpace(string(must.Get(os.ReadFile(filepath.Join(p.dir, "holder")))(t)))
		must.OK(t, syscall.Kill(must.Get(strconv.Atoi(pid))(t), syscall.SIGINT))
	}
	sitDown(t, programs, lock).does("sh -c 'echo $$ >holder; exec $L m busy'\n", "<ready>", interrupts, "<143>")
}
