package dump

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	utf16 "golang.org/x/text/encoding/unicode"

	"github.com/coordd/coordd/admin/revert"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

type pairs map[string]string

func (p pairs) all(yield func(*kvpb.KeyValue, error) bool) {
	for k, v := range p {
		if !yield(&kvpb.KeyValue{Key: []byte(k), Value: []byte(v)}, nil) {
			return
		}
	}
}

func ignore(int64) {}

func checkPrintable(t *testing.T, text string) {
	t.Helper()
	if !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return r != '\n' && r != '\t' && !unicode.IsPrint(r) }) {
		t.Fatalf("not safe for a terminal: %q", text)
	}
}

// write returns a dump with the keys in any order.
func write(t *testing.T, prefix string, p pairs) string {
	t.Helper()
	var b strings.Builder
	must.Get(Write(&b, Source{Prefix: prefix, Keys: p.all}, ignore))(t)
	checkPrintable(t, b.String())
	return b.String()
}

// read returns the keys of a text, and checks their order.
func read(t *testing.T, text string, o Options) (pairs, Counts, error) {
	t.Helper()
	f, err := Read(strings.NewReader(text), o, ignore)
	if err != nil {
		checkPrintable(t, err.Error())
		return nil, Counts{}, err
	}
	defer f.Close()
	var r revert.Request
	f.Fill(&r)
	got, last := pairs{}, ""
	for kv, err := range r.Given {
		if err != nil || string(kv.Key) <= last || kv.Lease != 0 {
			t.Fatalf("after %q: %v, %v", last, kv, err)
		}
		last = string(kv.Key)
		got[last] = string(kv.Value)
	}
	return got, f.Counts, nil
}

func expect(t *testing.T, text string, o Options, want pairs) Counts {
	t.Helper()
	got, n, err := read(t, text, o)
	if err != nil || !maps.Equal(got, want) {
		t.Fatalf("%.2000s\ngot %.2000s, %v", text, fmt.Sprintf("%q", got), err)
	}
	return n
}

func TestRoundTrip(t *testing.T) {
	parts := []string{"a", " ", "\t", "\n", "\n", "\r", "=", "#", "|", ">", `"`, `\`, "\x00", "\xff", "\x1b[2J", "\u009b", "\u202e",
		"\ufeff", "\ufffd", "\u00a0", "\u201c", "\U0001f600", firstLine, lastLine, checkLine, "<<<<<<<"}
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 0))
		random := func(n int) (s string) {
			for range n {
				s += parts[r.IntN(len(parts))]
			}
			return s
		}
		prefix, want := random(r.IntN(2)), pairs{}
		for range r.IntN(60) {
			want[prefix+random(1+r.IntN(3))] = random(r.IntN(7))
		}
		text := write(t, prefix, want)
		windows := strings.ReplaceAll(text, "\n", "\r\n")
		for _, saved := range []string{
			text, windows, "\ufeff" + text, strings.TrimSpace(text), strings.ReplaceAll(text, "\n", " \n\n# | note\n\t"),
			must.Value(utf16.UTF16(utf16.LittleEndian, utf16.UseBOM).NewEncoder().String(windows)),
			must.Value(utf16.UTF16(utf16.BigEndian, utf16.UseBOM).NewEncoder().String(text)),
		} {
			expect(t, saved, Options{}, want)
		}
	}
}

func TestExampleOfTheManual(t *testing.T) {
	_, text, _ := strings.Cut(string(must.Get(os.ReadFile("../../../docs/commands.md"))(t)), "```text")
	text, _, _ = strings.Cut(text, "```")
	expect(t, text, Options{}, pairs{"app/port": "8080", "app/config.yaml": "log:\n  level: info\n",
		"app/with space": "\x00\xff", "app/empty": "", "app/motd": "first line\nlast line, without a line break"})
}

const (
	head   = "coordd dump v1 prefix k/\n"
	end    = "end of dump\n"
	sample = head + "k/a = 1\nk/b =\n  | x\n  > \"y\\r\"\n" + end
	consul = `[
	{"key": "k/", "flags": 0, "value": ""},
	{"key": "k/.lock", "flags": 3304740253564472344, "value": ""},
	{"key": "k/a", "flags": 42, "value": "MQ=="},
	{"key": "l", "flags": 0, "value": ""}
]`
	etcd = `{"header":{"revision":5},"kvs":[{"key":"ay8xZg==","lease":31},{"key":"ay9i","lease":31},` +
		`{"key":"ay9h","create_revision":2,"mod_revision":2,"version":1,"value":"MQ=="}],"count":3}`
)

func TestExports(t *testing.T) {
	expect(t, consul, Options{Dest: new("c/")}, pairs{"c/k/a": "1", "c/l": ""})
	if n := expect(t, consul, Options{Prefix: "k/", Dest: new("")}, pairs{"a": "1"}); n != (Counts{Keys: 1, Locks: 1, Outside: 1, Folders: 1, Flagged: 1}) {
		t.Error(n)
	}
	if n := expect(t, etcd, Options{Prefix: "k/", DeleteExtra: true}, pairs{"k/a": "1"}); n != (Counts{Keys: 1, Locks: 1, Leased: 1}) {
		t.Error(n)
	}
	expect(t, etcd, Options{IncludeLeased: true}, pairs{"k/a": "1", "k/b": ""})
	expect(t, `{"kvs":[{"key":"YQ==","value":""}]}`, Options{}, pairs{"a": ""})
}

func TestCutAtAnyByte(t *testing.T) {
	for _, text := range []string{write(t, "", pairs{lastLine: end, "endpoint": lastLine}), consul, etcd} {
		for n := range len(strings.TrimSpace(text)) {
			if _, _, err := read(t, text[:n], Options{}); err == nil {
				t.Errorf("accepted %q", text[:n])
			}
		}
	}
}

func TestFailedDump(t *testing.T) {
	var b strings.Builder
	_, failure := Write(&b, Source{Keys: func(yield func(*kvpb.KeyValue, error) bool) {
		pairs{"a": strings.Repeat("x", 2*bufferBytes)}.all(yield)
		yield(nil, io.ErrClosedPipe)
	}}, ignore)
	if _, _, err := read(t, b.String(), Options{}); !errors.Is(failure, io.ErrClosedPipe) || !strings.Contains(fmt.Sprint(err), "incomplete") {
		t.Fatal(failure, err)
	}
}

func TestRefused(t *testing.T) {
	refused := func(text string, o Options, want string) {
		t.Helper()
		if _, _, err := read(t, text, o); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
	for _, tt := range [][2]string{
		{"", "is empty"},
		{"\nk/a = 1\n", "line 2: expected"},
		{head + "k/a = 1\n\nk/b: 2\n" + end, "line 4: expected"},
		{head + "k/a = 1\nk/b = 1\nk/a = 2\n" + end, `line 4: the key "k/a" is also in line 2`},
		{head + "l =\n | x\n" + end, `line 2: the key "l" does not begin`},
		{head + "k/a = |\n | x\n" + end, "line 3: a line with |"},
		{head + "k/a = |\n | x\n" + end, `in line 2, remove the "|" after the =`},
		{head + "k/a = \"x\" # y\n" + end, "line 2: a comment follows"},
		{head + "<<<<<<< HEAD\n" + end, "line 2: this is the marker of a merge conflict"},
		{"k/a = 1\n" + head + end, "move the key below"},
		{head + "k/a = \"x\" y\n" + end, "line 2: invalid quotes"},
		{head + "k/a = \u201cx\u201d\n" + end, "line 2: invalid quotes"},
		{head + "k/a = \xe9\n" + end, "line 2: this is not UTF-8"},
		{head + "k/a = \x1b[2J\n" + end, "line 2: the character U+001B"},
		{strings.ReplaceAll(write(t, "", pairs{"a": "\u00e9"}), "\u00e9", "\u00c3\u00a9"), "line 3: a program has changed"},
		{"\x1f\x8b\x08", "uncompressed"},
		{`[{"key":"a","flags":"0"}]`, "flags cannot be this string"},
		{head + `only range "k/a"` + "\n" + end, "line 2: expected only range"},
		{sample + sample, "line 7: text follows"},
		{consul + consul, "line 6: text follows"},
		{strings.Replace(consul, "MQ==", "one", 1), "line 4: entry 3: illegal base64"},
		{`[{"key":"a","value":""}`, "the file is incomplete"},
		{`[{"key":"a","value":""},`, "the file is incomplete"},
		{`[{"key":"a","val`, "the file is incomplete"},
		{`{"count":1`, "the file is incomplete"},
		{`{"count":`, "the file is incomplete"},
		{strings.Replace(consul, "42,", "42", 1), "line 4: entry 3"},
		{`[{"key":"a","valeu":"MQ=="}]`, "valeu"},
		{`[{"key":"a","value":"","namespace":"x"},{"key":"b","namespace":"y"}]`, "several namespaces"},
		{`{"kvs":[null]}`, "key is missing"},
		{`{"kvs":[{"key":"YQ=="}],"count":1}`, "--keys-only"},
		{strings.Replace(etcd, `"count":3`, `"more":true,"count":9`, 1), "3 of 9"},
	} {
		refused(tt[0], Options{}, tt[1])
	}
	refused(strings.Replace(etcd, `"count":3`, `"count":9`, 1), Options{Prefix: "k/", DeleteExtra: true}, "3 of 9")
	refused(head+"k/a = 1\nk/a = 2\n"+end, Options{Dest: new("new/")}, `the key "k/a" is also`)
	refused(consul, Options{DeleteExtra: true}, "set --prefix")
	refused(consul, Options{Prefix: "new/"}, "use --dest-prefix")
	refused(head+end, Options{DeleteExtra: true}, "would delete all")
	refused(sample, Options{Prefix: "k", DeleteExtra: true}, "--prefix must begin")
	refused(sample, Options{Dest: new(""), DeleteExtra: true}, "whole cluster")
	refused(`{"count":3}`, Options{}, "--count-only")
	refused(`[{"key":"k/a"}]`, Options{}, "value is missing")
	refused(sample, Options{Dest: new("new/*")}, "no wildcard")
	refused(sample, Options{Dest: new("new")}, "join or split")
	refused(sample, Options{Prefix: "k/a", Dest: new("")}, "empty name")
}

// The keys fill several runs, and the spool needs its file.
func TestLargerThanMemory(t *testing.T) {
	testenv.SkipLong(t)
	want, long := pairs{}, strings.Repeat("k", 30_000)
	for i := range 2*runBytes/len(long) + 50 {
		want[fmt.Sprint(i, long)] = strings.Repeat(fmt.Sprint(i), i)
	}
	text := write(t, "", want)
	expect(t, text, Options{}, want)
	if _, _, err := read(t, strings.TrimSuffix(text, end)+strings.SplitAfterN(text, "\n", 3)[1]+end, Options{}); !strings.Contains(fmt.Sprint(err), "also in line 2:") {
		t.Fatal(err)
	}
}

func TestTextOfOneKeyIsLimited(t *testing.T) {
	in := &input{text: bufio.NewReader(strings.NewReader(sample)), used: maxText - 1}
	if text, err := io.ReadAll(in); err == nil || string(text) != head {
		t.Fatalf("got %q, %v", text, err)
	}
}

func TestBinaryInputIsRefusedAtOnce(t *testing.T) {
	zeros := strings.Repeat("\x00", 8*bufferBytes)
	for start, line := range map[string]string{"": "line 1: ", head + "k/a = ": "line 2: ", "[\n": "line 2: "} {
		var done int64
		_, err := Read(strings.NewReader(start+zeros), Options{}, func(n int64) { done = n })
		if !errors.Is(err, errEncoding) || !strings.HasPrefix(err.Error(), line) || done > 2*bufferBytes {
			t.Errorf("%q: got %v after %d bytes", start, err, done)
		}
	}
}

// Any input survives as a key and a value. What Read accepts of it survives another dump.
func FuzzRead(f *testing.F) {
	for _, text := range []string{sample, consul, etcd} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		want := pairs{text + "k": text}
		got, _, _ := read(t, text, Options{})
		maps.Copy(want, got)
		expect(t, write(t, "", want), Options{}, want)
	})
}

func TestCharacterOfALaterUnicodeLoads(t *testing.T) {
	f := must.Get(Read(strings.NewReader(firstLine+"k/\nk/a = \U00050000\n"+lastLine), Options{}, func(int64) {}))(t)
	defer f.Close()
	if f.Keys != 1 {
		t.Errorf("%d keys", f.Keys)
	}
}
