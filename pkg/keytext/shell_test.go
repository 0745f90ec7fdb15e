package keytext

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// A shell reads the words of a command as they were.
func TestCommand(t *testing.T) {
	printable := []string{
		"", "a b", "it's", "$HOME", "*", "~", "--x=1,2", "é", "#", "{a,b}", "=ls", "%self", "!!", `"`,
		"$(echo x)", "`echo x`", "(echo x)", `a\b`, `\\`, `a\`, `\'; echo x; \'`,
	}
	all := slices.Concat(printable, []string{"\x1b1'\\\n", "\xff", "a\n", "\u202e", "\a'$(echo x)'"})
	for shell, words := range map[string][]string{"bash": all, "zsh": all, "dash": printable, "fish": printable} {
		t.Run(shell, func(t *testing.T) {
			testenv.Debian(t, shell, shell)
			line := Command(words...)
			out, err := exec.Command(shell, "-c", `printf '%s\0' `+line).Output()
			if want := strings.Join(words, "\x00") + "\x00"; err != nil || string(out) != want || Printable(line) != line {
				t.Fatalf("%q: got %q, %v; want %q", line, out, err, want)
			}
			if out, _ := exec.Command(shell, "-c", "echo "+Command("a\x00b")).Output(); len(out) > 0 {
				t.Fatalf("a word with NUL has become %q", out)
			}
		})
	}
}

func TestOperands(t *testing.T) {
	for want, words := range map[string][]string{"a/b größe": {"a/b", "größe"}, "-- a -x": {"a", "-x"}, "-- '-x y'": {"-x y"}} {
		if got := Operands(words...); got != want {
			t.Errorf("%q: got %s, want %s", words, got, want)
		}
	}
}
