package keytext

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testprog"
)

func TestKey(t *testing.T) {
	for key, want := range map[string]string{
		"a/b": "a/b", "größe": "größe", "a b": `"a b"`, "\x1b[2J": `"\x1b[2J"`, "\xff": `"\xff"`, `\n`: `"\\n"`, "\u202e": `"\u202e"`,
	} {
		if got := Key([]byte(key)); got != want {
			t.Errorf("%q: got %s, want %s", key, got, want)
		}
	}
}

// A shell reads the words of a command as they were.
func TestCommand(t *testing.T) {
	testprog.Debian(t, "bash", "bash")
	words := []string{"", "a b", "it's", "$HOME", "*", "~", "--x=1,2", "\x1b1'\\\n", "\xff", "é", "#", "{a,b}"}
	out, err := exec.Command("bash", "-c", `printf '%s\0' `+Command(words...)).Output()
	if want := strings.Join(words, "\x00") + "\x00"; err != nil || string(out) != want {
		t.Fatalf("got %q, %v; want %q", out, err, want)
	}
}
