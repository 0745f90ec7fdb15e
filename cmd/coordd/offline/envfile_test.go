package offline

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// The values are those of systemd's own parser.
func TestEnvFileIsReadAsBySystemd(t *testing.T) {
	for text, want := range map[string][]string{
		"":                                  nil,
		"# A=1\n;B=1\n\n \t\nC=1\nC=2\nD=":  {"C=2", "D="},
		"  A = \"x y\" \r\nB=b \t\r\nC=c\r": {"A=x y", "B=b", "C=c"},
		"A=a,\\\n b \nB=\"a,\\\nb\"":        {"A=a, b", "B=a,b"},
		"A=a\\\r\nB=\"x\r\ny\"\r\n":         {"A=a", "B=x\r\ny"},
		"A=\"a,\nB=b\"":                     {"A=a,\nB=b"},
		`A=/x/e\ 1 it's`:                    {"A=/x/e 1 it's"},
		`A='\a' "\a\$\"" b`:                 {`A=\a\a$"b`},
		"#A=a,\\\n#  b,\\\n\nB=1\n# c:\\":   {"B=1"},
		"# c:\\\\\nA=1\n# d:\\\r\nB=2":      {"A=1", "B=2"},
		"\ufeff# Settings\r\nA=1":           {"A=1"},
		"# caf\xe9\nA=caf\u00e9":            {"A=caf\u00e9"},
	} {
		got, err := parseEnvFile("f", text, func(doubt string) { t.Errorf("%q: %s", text, doubt) })
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %q and %v, want %q", text, got, err, want)
		}
	}
}

func TestEnvFileRefusesOtherLines(t *testing.T) {
	const other = "is neither a comment nor NAME=VALUE with balanced quotes"
	for line, want := range map[string]string{
		`NOTE="the new secret`:   other,
		`NOTE='a' 'secret`:       other,
		"C: secret":              other,
		"1C=secret":              other,
		"\u00a0C=secret":         other,
		"# for the new disk: \\": "is a comment that ends with a backslash",
		"export C=secret":        `begins with "export"`,
		"\ufeffC=secret":         "begins with a byte order mark",
		"\ufeff# C=secret":       "begins with a byte order mark",
		"C=secret\xe9":           "is not text in UTF-8",
		"\xff\xfeC\x00=\x00":     "is not text in UTF-8",
		"#\x00 \x00":             "is not text in UTF-8",
	} {
		got, err := parseEnvFile("f", "A='x\ny'\r\n"+line+"\nB=2\n", func(string) {})
		if text := fmt.Sprint(err); !strings.Contains(text, "line 3 of f "+want) || !strings.Contains(text, "--from-pid") ||
			strings.Contains(text, "secret") {
			t.Errorf("%q: got %q and %v, want %q", line, got, err, want)
		}
	}
}

func TestEnvFileWarnsOfCommentsAfterValues(t *testing.T) {
	var lines []string
	got, err := parseEnvFile("f", "A=1 # x\nB=\"1\" # x\nC= # x\nD=\"1 # x\"\nE=1#x\nF=#x",
		func(doubt string) { lines = append(lines, strings.Fields(doubt)[1]) })
	want := []string{"A=1 # x", "B=1# x", "C=# x", "D=1 # x", "E=1#x", "F=#x"}
	if err != nil || !slices.Equal(got, want) || !slices.Equal(lines, []string{"1", "2", "3"}) {
		t.Errorf("got %q and %v, and warnings for the lines %v", got, err, lines)
	}
}
