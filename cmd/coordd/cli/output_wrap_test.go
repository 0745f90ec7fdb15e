package cli

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/keytext"
)

// Wherever a line ends, quoted text and commands stay whole, and the other words are wrapped.
func TestWrappingKeepsQuotedText(t *testing.T) {
	for _, part := range []string{
		"/my  data",
		`"a \" b  c"`,
		keytext.Command("/it's  my data"),
		keytext.Command("--data-dir=/a\n b c"),
		"`coordd backup open " + keytext.Command("/a ` b's  c") + " --position 1`",
		"`coordd rejoin`",
	} {
		for n := range textWidth {
			text := "The member's " + strings.Repeat("x", n) + " members' " + part + ". " + strings.Repeat("It's more. ", 30)
			var l Lines
			l.Wrapped("Seen: ", text)
			if !strings.Contains(l.String(), part) {
				t.Fatalf("%s was changed:\n%s", part, l.String())
			}
			for line := range strings.Lines(l.String()) {
				if len(line) > textWidth+1 && strings.Count(strings.TrimSpace(line), " ") > 0 {
					t.Fatalf("a line is too long:\n%s", l.String())
				}
			}
		}
	}
}
