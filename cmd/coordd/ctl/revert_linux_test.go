package ctl

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// openTerminal returns both ends of a new terminal.
func openTerminal(t *testing.T) (keyboard, in *os.File) {
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { _ = keyboard.Close() })
	must.OK(t, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	must.OK(t, err)
	in, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	must.OK(t, err)
	t.Cleanup(func() { _ = in.Close() })
	return keyboard, in
}

// On a terminal, revert writes only after a yes, and not over a change that was made during the question.
func TestRevertAsks(t *testing.T) {
	keyboard, in := openTerminal(t)
	tl := newTool(t)
	for _, line := range []string{"put k/a 1", "put k/b 1", "del k/ --prefix"} {
		tl.expect(line, 0)
	}
	for _, tt := range []struct{ answer, meanwhile, err, keys string }{
		{"\n", "put l 1", "not confirmed", ""},
		{"no\n", "put l 1", "not confirmed", ""},
		{"y\n", "put k/a 2", "has left 1 key", "k/a\n2\nk/b\n1\n"},
	} {
		err := tl.runWithInput(testnode.Context(t), in, func(text string) {
			if text == "Change 2 keys? [y/N] " {
				tl.expect(tt.meanwhile, 0)
				_, err := keyboard.WriteString(tt.answer)
				must.OK(t, err)
			}
		}, "revert", "k/", "--prefix", "--rev", "3")
		if keys := tl.expect("get k/ --prefix", 0); err == nil || !strings.Contains(err.Error(), tt.err) || keys != tt.keys {
			t.Fatalf("answer %q: got %v and the keys %q", tt.answer, err, keys)
		}
	}
}
