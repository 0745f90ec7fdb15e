package dump

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// editor is a dump that somebody edits at one key, together with what the text looks like.
type editor struct {
	*rand.Rand
	lines []string
	want  pairs
	wrong []int // indexes of the lines that a refusal may name; empty if the file must load

	key      string
	at, next int      // indexes of the line of the key, and of the line after its value
	parts    []string // of a long value, one for each line below the key
}

// newEditor returns the editor of a random dump. The value of its key has several lines if long is set.
func newEditor(t *testing.T, seed uint64, long bool) *editor {
	e := &editor{Rand: rand.New(rand.NewPCG(seed, 1)), want: pairs{}}
	words := []string{"host: db1", "  port: 5432", "k/x = 1", `"a": [`, "# remark", "| a", "> b", "end ", "\u00e9", "}"}
	edited := e.IntN(4)
	e.lines = []string{firstLine + e.oneOf("k/", `""`)}
	for i := range 4 {
		key, value := fmt.Sprint("k/", i, e.oneOf("", "/", " x")), e.oneOf("", "8080", "a b", " a", "\x00\xff")
		if i == edited && long || i != edited && e.IntN(2) == 0 {
			value = ""
			for end := e.oneOf("\n", "\n", "\r\n"); value == "" || e.IntN(3) > 0; {
				value += e.oneOf(append(words, "")...) + end
			}
			value += e.oneOf("", e.oneOf(words...))
		}
		var own []string
		for _, line := range strings.Split(write(t, "", pairs{key: value}), "\n")[1:] {
			if line == lastLine || strings.HasPrefix(line, checkLine) {
				break
			}
			own = append(own, line)
		}
		if i == edited {
			e.key, e.at, e.next = key, len(e.lines), len(e.lines)+len(own)
			e.parts = slices.Collect(strings.Lines(value))
		}
		e.want[key], e.lines = value, append(e.lines, own...)
	}
	e.lines = append(e.lines, lastLine)
	return e
}

func (e *editor) oneOf(texts ...string) string { return texts[e.IntN(len(texts))] }

func (e *editor) insert(at int, lines ...string) { e.lines = slices.Insert(e.lines, at, lines...) }

// setParts records that the long value looks like these lines. A line without a line break looks like a whole line
// wherever it stands, but the file may be refused at the line after it.
func (e *editor) setParts(parts []string) {
	for i := range len(parts) - 1 {
		if !strings.HasSuffix(parts[i], "\n") {
			parts[i] += "\n"
			e.wrong = append(e.wrong, e.at+i+2)
		}
	}
	e.want[e.key] = strings.Join(parts, "")
}

// refuse records that the edit has no clear meaning, so the file must be refused at one of some lines.
func (e *editor) refuse(indexes ...int) { e.want, e.wrong = nil, indexes }

// editsOfKeys work with any value.
var editsOfKeys = map[string]func(e *editor){
	"replace the value": func(e *editor) {
		e.lines = slices.Replace(e.lines, e.at, e.next, keyText(e.key)+e.oneOf(" = ", "=", "\t=   ")+`C:\new = "x"`)
		e.want[e.key] = `C:\new = "x"`
	},
	"add a key": func(e *editor) {
		e.insert(e.next, `k/new = "a\tb"`, "k/long =", "\t| a", "\t|", "\t| b")
		e.want["k/new"], e.want["k/long"] = "a\tb", "a\n\nb\n"
	},
	"rename the key": func(e *editor) {
		e.lines[e.at] = strings.Replace(e.lines[e.at], keyText(e.key), "k/renamed", 1)
		e.want["k/renamed"] = e.want[e.key]
		delete(e.want, e.key)
	},
	"move the key": func(e *editor) {
		e.lines = slices.Concat(e.lines[:1], e.lines[e.at:e.next], e.lines[1:e.at], e.lines[e.next:])
	},
	"delete the key": func(e *editor) {
		e.lines = slices.Delete(e.lines, e.at, e.next)
		delete(e.want, e.key)
	},
	"comment out the key with its value": func(e *editor) {
		for i := e.at; i < e.next; i++ {
			e.lines[i] = e.oneOf("#", "# ") + e.lines[i]
		}
		delete(e.want, e.key)
	},
	"add an empty line": func(e *editor) {
		e.insert(e.IntN(len(e.lines)+1), e.oneOf("", " \t"))
	},
	"add a comment outside of the values": func(e *editor) {
		e.insert([]int{0, e.at, e.next, len(e.lines)}[e.IntN(4)], e.oneOf("# why", "#k/old = 1", "# k/old ="))
	},
	"indent the file": func(e *editor) {
		by := e.oneOf("  ", "\t")
		for i := range e.lines {
			e.lines[i] = by + e.lines[i]
		}
	},
	"copy the key": func(e *editor) {
		e.insert(e.next, slices.Clone(e.lines[e.at:e.next])...)
		e.refuse(e.next)
	},
	"add a key in another syntax": func(e *editor) {
		e.insert(e.next, e.oneOf("k/new: 1", "k/new 1", "k/a b = 1", "export k/new=1", "// k/new = 1", "k/new",
			"\u201ck/new\u201d = 1", "k/new = \u201c1\u201d", `k/new = "1`, `k/new = "1" # one`, `k/new = "C:\dir"`,
			"k/new =\u00a01"))
		e.refuse(e.next)
	},
	"add a key outside the dump": func(e *editor) {
		at := e.IntN(2) * len(e.lines)
		e.insert(at, e.oneOf("k/new = 1", "k/new: 1", "--x=1", "Warning: = 1"))
		e.refuse(at)
	},
	"leave the marker of a merge conflict": func(e *editor) {
		e.insert(e.next, e.oneOf("<<<<<<< HEAD", "||||||| base", "=======", ">>>>>>> main"))
		e.refuse(e.next)
	},
}

// editsOfLongValues need a value of several lines.
var editsOfLongValues = map[string]func(e *editor){
	"add a line": func(e *editor) {
		i, form := e.IntN(len(e.parts)+1), e.IntN(4)
		e.insert(e.at+1+i, []string{"  | user: shop", "  > user: shop", `  > "user: shop"`, `  > "user: shop\n"`}[form])
		e.setParts(slices.Insert(e.parts, i, "user: shop"+[]string{"\n", "", "", "\n"}[form]))
	},
	"copy a line": func(e *editor) {
		i := e.IntN(len(e.parts))
		e.insert(e.at+1+i, e.lines[e.at+1+i])
		e.setParts(slices.Insert(e.parts, i, e.parts[i]))
	},
	"delete a line": func(e *editor) {
		i := e.IntN(len(e.parts))
		e.lines = slices.Delete(e.lines, e.at+1+i, e.at+2+i)
		e.setParts(slices.Delete(e.parts, i, i+1))
	},
	"reverse the lines": func(e *editor) {
		slices.Reverse(e.lines[e.at+1 : e.next])
		slices.Reverse(e.parts)
		e.setParts(e.parts)
	},
	"indent the text of a line": func(e *editor) {
		i := e.IntN(len(e.parts))
		if line := e.lines[e.at+1+i]; e.parts[i] != "\n" {
			e.lines[e.at+1+i], e.parts[i] = line[:3]+"  "+line[3:], "  "+e.parts[i]
			if strings.HasPrefix(line, `  > "`) {
				e.wrong = []int{e.at + 1 + i}
			}
		}
		e.setParts(e.parts)
	},
	"add a line without its mark": func(e *editor) {
		at := e.at + 1 + e.IntN(len(e.parts)+1)
		e.insert(at, e.oneOf("  ", "    ", "\t")+e.oneOf("user: shop", "user = shop", "k/user=shop", "k/user ="))
		e.refuse(at)
	},
	"add a key within the value": func(e *editor) {
		at := e.at + 1 + e.IntN(len(e.parts))
		e.insert(at, "k/new = 1")
		e.refuse(at + 1)
	},
	"comment out only the key": func(e *editor) {
		line := e.oneOf(e.lines[e.at], keyText(e.key))
		e.lines[e.at] = e.oneOf("#", "# ", "## ", "# old: ") + line + e.oneOf("", " # not needed", " (unused)")
		e.refuse(e.at, e.at+1)
	},
	"comment out a line": func(e *editor) {
		i := e.IntN(len(e.parts))
		e.lines[e.at+1+i] = e.oneOf("#", "# ", "  # ") + e.lines[e.at+1+i]
		e.setParts(slices.Delete(e.parts, i, i+1))
	},
	"add a comment within the value": func(e *editor) {
		at := e.at + 1 + e.IntN(len(e.parts))
		e.insert(at, "# why")
		e.refuse(at)
	},
	"add an indented comment without its mark": func(e *editor) {
		at := e.at + 1 + e.IntN(len(e.parts)+1)
		e.insert(at, e.oneOf("  ", "\t")+e.oneOf("#!/bin/sh", "# of YAML"))
		e.refuse(at)
	},
	"omit the space after a mark": func(e *editor) {
		at := e.at + 1 + e.IntN(len(e.parts))
		e.insert(at, e.oneOf("  |db:", "  |\techo", "  >db:"))
		e.refuse(at)
	},
	"write text after the equals sign": func(e *editor) {
		e.lines[e.at] += e.oneOf(" |", " >-", " # why", " first line")
		e.refuse(e.at + 1)
	},
}

// Each edit gives what it looks like, or is refused with its line.
func TestEdits(t *testing.T) {
	testenv.SkipLong(t)
	try := func(name string, edit func(*editor), long func(seed uint64) bool) {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(60) {
				e := newEditor(t, seed, long(seed))
				edit(e)
				text := strings.Join(e.lines, e.oneOf("\n", "\r\n"))
				got, _, err := read(t, text, Options{})
				named := func(i int) bool { return strings.HasPrefix(err.Error(), "line "+strconv.Itoa(i+1)+": ") }
				if err != nil && !slices.ContainsFunc(e.wrong, named) || err == nil && !maps.Equal(got, e.want) {
					t.Fatalf("seed %d:\n%s\ngot %q, %v\nwant %q, or an error after %v lines",
						seed, text, got, err, e.want, e.wrong)
				}
			}
		})
	}
	for name, edit := range editsOfKeys {
		try(name, edit, func(seed uint64) bool { return seed%2 == 0 })
	}
	for name, edit := range editsOfLongValues {
		try(name, edit, func(uint64) bool { return true })
	}
}

// Write prints values in these forms, so they load as they stand. But the user learns of their lines.
func TestDoubtfulValues(t *testing.T) {
	const text = head + "k/a = 80 # was 81\nk/b = 'x y'\nk/c = # none\nk/d = 1\t#x\n" +
		"k/e = \"80 # sure\"\nk/f = http://h/#top\nk/g = '\nk/h =\n  | a # b\n" + end
	expect(t, text, Options{}, pairs{"k/a": "80 # was 81", "k/b": "'x y'", "k/c": "# none", "k/d": "1\t#x",
		"k/e": "80 # sure", "k/f": "http://h/#top", "k/g": "'", "k/h": "a # b\n"})
	f := must.Get(Read(strings.NewReader(text), Options{}, ignore))(t)
	defer f.Close()
	if f.Doubtful != 4 || len(f.Doubts) != maxDoubts {
		t.Fatalf("%d doubts: %q", f.Doubtful, f.Doubts)
	}
	for i, want := range []string{"line 2: # and", "line 3: the single quotes", "line 4: # and"} {
		if !strings.HasPrefix(f.Doubts[i], want) {
			t.Errorf("got %q, want %q", f.Doubts[i], want)
		}
	}
}

func TestDoubtsOfMarks(t *testing.T) {
	for text, want := range map[string]int64{
		"k/a = | a: 1": 1, "k/a = |": 1, "k/a == 1": 1, "k/a =\n" + `| "\techo x \n"` + "\n" + `| "x "`: 1,
		"k/a = = 1": 0, "k/a = YQ==": 0, "k/a = > 5": 0, "k/a = a | b": 0,
		"k/a =\n" + `| "a"` + "\n" + `|   "b\n"` + "\n" + `| "c\n": 1` + "\n" + `> "d\n"`: 0,
	} {
		f := must.Get(Read(strings.NewReader(head+text+"\n"+end), Options{}, ignore))(t)
		if f.Close(); f.Doubtful != want {
			t.Errorf("%q: got %q, want %d doubts", text, f.Doubts, want)
		}
	}
}

func TestMessagesOfOtherPrograms(t *testing.T) {
	const before = "Script started on 2027-01-01 10:00:00+00:00\nUnable to use a TTY - input is not a terminal\n" +
		"Defaulted container \"coordd\" out of: coordd, init (init)\n"
	const after = "Connection to db1 closed.\nShared connection to db1 closed.\n\nScript done on 2027-01-01\n"
	expect(t, strings.ReplaceAll(before+sample+after, "\n", "\r\r\n"), Options{}, pairs{"k/a": "1", "k/b": "x\ny\r"})
	expect(t, "Still waiting for a response from m1:2379...\n"+sample, Options{}, pairs{"k/a": "1", "k/b": "x\ny\r"})
	for text, want := range map[string]string{
		before + "Error: permission denied\n":            "line 4: expected",
		head + "Dumped 0 keys of revision 1.\n" + end:    "line 2: expected",
		head + end + after + "k/a = 1\n":                 "line 7: text follows",
		head + "k/a = 1\nDumped 2 keys of revision 3.\n": "line 3: expected",
	} {
		if _, _, err := read(t, text, Options{}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}
