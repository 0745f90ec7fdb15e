package cli

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/keytext"
)

func TestDiff(t *testing.T) {
	long, dots := strings.Repeat("x", 1<<20), "..."+strings.Repeat("x", contextBytes)
	for _, tt := range []struct {
		before, after string
		want          []string
	}{
		{"a", "a", nil},
		{"a", "b", []string{"- a", "+ b"}},
		{"a", "a\n", []string{"  a", "+ "}},
		{"1\n2\n3\n4\n5\n", "1\n2\n3\n4\n\x1b\r\n", []string{"@ line 3", "  3", "  4", "- 5", `+ \x1b\r`}},
		{long + "a", long + "b", []string{"- " + dots + "a", "+ " + dots + "b"}},
	} {
		if got := diffLines([]byte(tt.before), []byte(tt.after)); !slices.Equal(got, tt.want) {
			t.Errorf("%.20q to %.20q: got %q, want %q", tt.before, tt.after, got, tt.want)
		}
	}
	got := diffLines([]byte(strings.Repeat("a\n", 10_000)), []byte(strings.Repeat("b\n", 10_000)))
	if len(got) > 2*maxLines || !slices.Contains(got, "+ b") {
		t.Errorf("got %d lines for a value that is replaced: %.200q", len(got), got)
	}
}

// No input results in a character that is not printable, and different values have a difference.
func TestOnlyText(t *testing.T) {
	r := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	parts := []string{"a", "\n", "\x1b", "\r", "\x9b", "\u009b", "\u202e", "\xff", "é", "'", "\x7f", strings.Repeat("€", 70)}
	random := func() (b []byte) {
		for range r.IntN(12) {
			b = append(b, parts[r.IntN(len(parts))]...)
		}
		return b
	}
	for range 2000 {
		a, b := random(), random()
		diff := diffLines(a, b)
		if (len(diff) == 0) != (string(a) == string(b)) {
			t.Fatalf("%q to %q: got %q", a, b, diff)
		}
		for _, line := range slices.Concat(diff, ValueLines("+", a), []string{keytext.Key(a), keytext.Command(string(a))}) {
			if !utf8.ValidString(line) || strings.ContainsFunc(line, func(r rune) bool { return !strconv.IsPrint(r) }) {
				t.Fatalf("%q to %q: got %q", a, b, line)
			}
		}
	}
}
