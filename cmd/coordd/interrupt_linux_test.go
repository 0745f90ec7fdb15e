package main

import (
	osexec "os/exec"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// An interrupt also ends the script that has started a command.
func TestInterruptEndsScript(t *testing.T) {
	testenv.SkipLong(t)
	args, url := serverFlags(t)
	out, done, stop := background(t, args...)
	defer stop()
	out.wait(t, `"msg":"ready to serve client requests"`, 1, done)
	c := osexec.Command(shell(t, "bash"), "--norc", "--noprofile", "-i")
	c.Env = append(programPath(t), "COORDD_ENDPOINTS="+url)
	term := startPrompt(t, c)
	term.enter("PS1='code $?> '; coordd put k v\n")
	term.wait("code 0> ")
	for i, x := range []struct{ command, shows string }{
		{"coordd watch --rev 1 k", "PUT"},
		{"etcdctl watch --rev 1 k -w fields", "\"Key\""},
		{"coordd bench put --rate 1 --duration 1h", "ops/s"},
	} {
		term.enter("bash -c '" + x.command + "; echo goes\" on\"'\n")
		term.wait(x.shows)
		term.enter("\x03")
		term.out.wait(t, "code 130> ", i+1, term.done)
	}
	// Two keys are a range, so users are warned.
	term.enter("coordd del k l; coordd del k l --range\n")
	term.wait(`from "k" to before "l"`)
	term.wait("\r\n1\r\n0\r\ncode 0> ")
	if text := term.out.String(); strings.Contains(text, "goes on") {
		t.Errorf("a script goes on:\n%s", text)
	}
}

// An interrupt ends a command that reads from the terminal, and the terminal shows again what is typed.
func TestInterruptWhileReading(t *testing.T) {
	c := osexec.Command(shell(t, "bash"), "--norc", "--noprofile", "-i")
	c.Env = programPath(t)
	term := startPrompt(t, c)
	term.enter("PS1='code $?> '\n")
	for i, test := range []struct{ command, question string }{
		{"coordd txn -i", "compares:"},
		{"coordd get key --user root", "Password: "},
	} {
		term.wait("code 0> ")
		term.enter(test.command + "\n")
		term.wait(test.question)
		term.enter("\x03")
		term.out.wait(t, "code 130> ", i+1, term.done)
		term.enter("stty -a | grep -o '[-]*echo ' | sed 's/^/terminal: /'\n")
		term.out.wait(t, "terminal: echo ", i+1, term.done)
	}
}
