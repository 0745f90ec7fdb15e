package ctl

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
)

// text gives a message in one stable line.
func text(op client.Op) string {
	b, _ := prototext.MarshalOptions{}.Marshal(op.Request())
	return strings.Join(strings.Fields(string(b)), " ")
}

// condition gives a condition as the message it becomes.
func condition(c client.Cmp) *rpcpb.Compare {
	return client.OpTxn([]client.Cmp{c}, nil, nil).Request().GetRequestTxn().Compare[0]
}

func TestParseCompare(t *testing.T) {
	for _, tt := range []struct {
		in   string
		want client.Cmp
	}{
		{`mod("k") = "1"`, client.ModRevision("k").Equal(1)},
		{`m("k")>"1"`, client.ModRevision("k").Greater(1)},
		{`c("a b") != "7"`, client.CreateRevision("a b").NotEqual(7)},
		{`create(k) < 7`, client.CreateRevision("k").Less(7)},
		{`ver ( "k" ) = 0`, client.Version("k").Equal(0)},
		{`version("\x00\n") = "2"`, client.Version("\x00\n").Equal(2)},
		{`val("k") = "say \"hi\""`, client.Value("k").Equal(`say "hi"`)},
		{`value("k)") < ""`, client.Value("k)").Less("")},
		{`lease("k") = "ff"`, client.LeaseOf("k").Equal(255)},
	} {
		got, err := parseCompare(tt.in)
		if err != nil {
			t.Errorf("%s: %v", tt.in, err)
			continue
		}
		if g, w := condition(got).String(), condition(tt.want).String(); g != w {
			t.Errorf("%s: got %s, want %s", tt.in, g, w)
		}
	}
	for in, want := range map[string]string{
		`mod`:                "want target",
		`mod("k"`:            "no )",
		`mod("k) = "1"`:      "no )",
		`mod("k\q") = "1"`:   "no valid escape",
		`mod("k") "1"`:       "operator",
		`mod("k") = `:        "missing",
		`mod("k") = "x"`:     "not a number",
		`mod("k") = "1" "2"`: "unexpected text",
		`size("k") = "1"`:    "unknown target",
		`lease("k") = "zz"`:  "want a hexadecimal number",
		`mod() = "1"`:        "missing",
	} {
		if _, err := parseCompare(in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", in, err, want)
		}
	}
}

// No input makes the parsers panic, and what they accept is a whole condition.
func FuzzParseCompare(f *testing.F) {
	for _, s := range []string{`mod("k") = "1"`, `val(k)<x`, `lease("`, `c() = `} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if c, err := parseCompare(s); err == nil && len(condition(c).Key) == 0 && !strings.Contains(s, `""`) && !strings.Contains(s, "''") && !strings.Contains(s, "``") {
			t.Fatalf("%q was accepted without a key", s)
		}
		_, _ = parseOp(s+" x", false)
	})
}

func TestParseOp(t *testing.T) {
	for _, tt := range []struct {
		in   string
		want client.Op
	}{
		{`get k`, client.OpGet("k")},
		{`get --prefix k --limit=3`, client.OpGet("k", client.WithPrefix(), client.WithLimit(3))},
		{`get a b`, client.OpGet("a", client.WithRange("b"))},
		{`put k "a b"`, client.OpPut("k", "a b")},
		{`put k 'a "b"'`, client.OpPut("k", `a "b"`)},
		{`put k "" --lease=1f`, client.OpPut("k", "", client.WithLease(31))},
		{`put -- -k -v`, client.OpPut("-k", "-v")},
		{`put k --ignore-value`, client.OpPut("k", "", client.WithIgnoreValue())},
		{`del k --prev-kv`, client.OpDelete("k", client.WithPrevKV())},
		{`del --from-key k`, client.OpDelete("k", client.WithFromKey())},
	} {
		got, err := parseOp(tt.in, false)
		if err != nil {
			t.Errorf("%s: %v", tt.in, err)
			continue
		}
		if text(got) != text(tt.want) {
			t.Errorf("%s: got %s, want %s", tt.in, text(got), text(tt.want))
		}
	}
	for _, in := range []string{`look k`, `get`, `get a b c`, `put k`, `put k v w`, `put k v --ignore-value`, `get --nope k`, `put "k v`, `del --prefix a b`, `put k v --lease=xyz`} {
		if _, err := parseOp(in, false); err == nil {
			t.Errorf("%s: accepted", in)
		}
	}
}

func TestSplitWords(t *testing.T) {
	got, err := splitWords(`  a "b c"	'd "e' "\x41" f`)
	if want := []string{"a", "b c", `d "e`, "A", "f"}; err != nil || !slices.Equal(got, want) {
		t.Fatalf("got %q, %v", got, err)
	}
}

// The parts of a script end with empty lines, quoted text can have several lines, and errors name the line. A script
// that was cut off is refused.
func TestScript(t *testing.T) {
	for in, want := range map[string][3]int{
		"\n\n\n":                             {0, 0, 0},
		"ver(a) = 0\n\nput a b\n\nget a\n\n": {1, 1, 1},
		"\nput a b\nget c\n\ndel a\ndel b\n\nignored":              {0, 2, 2},
		"val(a) = \"x\n\ny\"\n\nput a 'b\n\nc'\nput d don't\n\n\n": {1, 2, 0},
	} {
		c, then, otherwise, err := readTxnScript(strings.NewReader(in), nil, false)
		if got := [3]int{len(c), len(then), len(otherwise)}; err != nil || got != want {
			t.Errorf("%q: got %v, %v, want %v", in, got, err, want)
		}
	}
	for _, in := range []string{"", "ver(a) = 0\n\nput a b", "ver(a) = 0\n\nput a b\n\nget a\n", "\nput a \"b\n\n\n"} {
		var e *cli.Error
		if _, _, _, err := readTxnScript(strings.NewReader(in), nil, false); !errors.As(err, &e) || e.Code != cli.ExitInput {
			t.Errorf("%q: got %v", in, err)
		}
	}
	_, _, _, err := readTxnScript(strings.NewReader("\nput a b\nfly away\n"), nil, false)
	var e *cli.Error
	if !errors.As(err, &e) || e.Code != cli.ExitInput || !strings.Contains(err.Error(), "line 3") {
		t.Fatalf("got %v", err)
	}
}

func TestTextKeepsItsBytes(t *testing.T) {
	const want = "Z\xfcrich \u00fc\xff\"\ufffd"
	const quoted = "\"Z\xfcrich " + `\u00fc\xff\"` + "\ufffd\""
	conditions, then, _, err := readTxnScript(strings.NewReader("val("+quoted+") = "+quoted+"\n\nput k "+quoted+"\n\n\n"), nil, false)
	if err != nil {
		t.Fatal(err)
	}
	c := condition(conditions[0])
	for _, got := range [][]byte{c.Key, c.GetValue(), then[0].Request().GetRequestPut().Value} {
		if string(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestRefusalsNameTheirCause(t *testing.T) {
	for in, want := range map[string]string{
		"":                                 "the standard input is empty",
		"\nput a b\n":                      "incomplete in line 3",
		"\rput a b\r\r\r":                  "line 1 ends with a carriage return",
		"\nput a \"b\n\n\n":                "the quote in line 2 has no end",
		"put a b\n\n\n\n":                  "the conditions have not ended",
		"\nver(a) = 0\n\n\n":               "this is a condition",
		"\nput a \"C:\\data\"\n\n\n":       `\d begins no valid escape`,
		"\nput a b c\n\n\n":                "put a text with spaces in quotes",
		"\ndel \"app/\"old\n\n\n":          "text follows the closing quote",
		"\nget a --rev 010\n\n\n":          "leading zero",
		"\n\n\nver(a) = 0\n\n\n\n":         "once for each transaction",
		"\n\n\n# next\np a b\n":            "once for each transaction",
		"\ndel '' --prefix\n\n\n":          "--from-key ''",
		"\nget a --print-value-only\n\n\n": "no effect in a transaction",
	} {
		if _, _, _, err := readTxnScript(strings.NewReader(in), nil, false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", in, err, want)
		}
	}
	if _, _, _, err := readTxnScript(strings.NewReader("\ndel '' --prefix\nget a --stream\n\n\n"), nil, true); err != nil {
		t.Errorf("under the name etcdctl: %v", err)
	}
}
