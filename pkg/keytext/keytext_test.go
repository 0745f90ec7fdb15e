package keytext

import "testing"

func TestKey(t *testing.T) {
	for key, want := range map[string]string{
		"a/b": "a/b", "größe": "größe", "a b": `"a b"`, "\x1b[2J": `"\x1b[2J"`, "\xff": `"\xff"`, `\n`: `"\\n"`, "\u202e": `"\u202e"`,
	} {
		if got := Key([]byte(key)); got != want {
			t.Errorf("%q: got %s, want %s", key, got, want)
		}
	}
}
