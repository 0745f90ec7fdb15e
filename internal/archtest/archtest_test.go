package archtest

import (
	"fmt"
	"go/parser"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/tools/txtar"

	"github.com/coordd/coordd/internal/test/testenv"
)

// TestRepository applies the rules to this repository.
func TestRepository(t *testing.T) {
	testenv.SkipLong(t)
	tree, err := Load(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(tree.files, func(f *file) bool { return f.path == "internal/archtest/rules.go" }) {
		t.Fatalf("the %d files do not include this package: wrong root of the repository", len(tree.files))
	}
	for _, f := range Check(tree) {
		t.Error(f)
	}
	usedRule(exportedAnyway)(tree, func(f Finding) { t.Error(f) })
	modulesRule(embedModules)(tree, func(f Finding) { t.Error(f) })
	trapRule(unmapped)(tree, func(f Finding) { t.Error(f) })
	supportedRule(tree, func(f Finding) { t.Error(f) })
}

// TestFixtures applies the rules to each tree in testdata. The findings must be those in its
// header. Each of its lines contains: want, path:line, rule, and a part of the message.
func TestFixtures(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(files) == 0 {
		t.Fatalf("no fixtures: %v", err)
	}
	for _, name := range files {
		t.Run(strings.TrimSuffix(filepath.Base(name), ".txtar"), func(t *testing.T) {
			a, err := txtar.ParseFile(name)
			if err != nil {
				t.Fatal(err)
			}
			root, err := txtar.FS(a)
			if err != nil {
				t.Fatal(err)
			}
			compare(t, root, wanted(string(a.Comment)))
		})
	}
}

// wanted returns the expected findings in the header of a fixture.
func wanted(head string) [][3]string {
	var want [][3]string
	for line := range strings.Lines(head) {
		if w, ok := strings.CutPrefix(strings.TrimSpace(line), "want "); ok {
			parts := strings.SplitN(w, " ", 3)
			want = append(want, [3]string(parts))
		}
	}
	return want
}

// compare applies the rules to a tree and compares the findings with the expected ones.
func compare(t *testing.T, root fs.FS, want [][3]string) {
	t.Helper()
	tree, err := Load(root)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range Check(tree) {
		place := fmt.Sprintf("%s:%d", f.Path, f.Line)
		i := slices.IndexFunc(want, func(w [3]string) bool {
			return w[0] == place && w[1] == f.Rule && strings.Contains(f.String(), w[2])
		})
		if i < 0 {
			t.Errorf("unexpected finding: %s", f)
			continue
		}
		want = slices.Delete(want, i, i+1)
		if f.What == "" || f.Why == "" || f.Do == "" {
			t.Errorf("incomplete message: %s", f)
		}
	}
	for _, w := range want {
		t.Errorf("missing finding: %v", w)
	}
}

// function returns the source of a function with the given number of statements.
func function(name string, statements int) string {
	return "func " + name + "() {\n" + strings.Repeat("\tx()\n", statements) + "}\n"
}

func TestSize(t *testing.T) {
	source := "// Package wal is a fixture.\npackage wal\n\n"
	long := strings.Repeat("type _ int\n", maxFile+1)
	root := fstest.MapFS{
		"wal/fits.go":       {Data: []byte(source + function("fits", maxFunction) + function("tooLong", maxFunction+1))},
		"wal/long.go":       {Data: []byte("package wal\n" + long)},
		"wal/long_test.go":  {Data: []byte("package wal\n" + long + function("f", maxFunction+1))},
		"wal/long.pb.go":    {Data: []byte("package wal\n" + long + function("g", maxFunction+1))},
		"wal/justfits.go":   {Data: []byte("package wal\n" + strings.Repeat("type _ int\n\n", maxFile))},
		"wal/exceptions.go": {Data: []byte("package wal\n" + function("excepted", maxFunction+9) + function("shrunk", 5))},
	}
	tree, err := Load(root)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	run := func(long map[string]string) {
		got = nil
		sizeRule(long)(tree, func(f Finding) { got = append(got, fmt.Sprintf("%s:%d %s", f.Path, f.Line, f.What)) })
		slices.Sort(got)
	}
	run(map[string]string{"wal/exceptions.go excepted": "a fixture", "wal/exceptions.go shrunk": "a fixture", "wal/gone.go f": "a fixture"})
	want := []string{
		"wal/exceptions.go:83 unneeded exception for func shrunk, which has 5 statements",
		"wal/fits.go:76 func tooLong has 71 statements",
		"wal/long.go:0 401 statements",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	run(map[string]string{"a": "1", "b": "2", "c": "3", "d": "4"})
	if !slices.Contains(got, "internal/archtest/size.go:0 4 exceptions for long functions") {
		t.Errorf("no finding for four exceptions: %q", got)
	}
}

func TestPackingGainsNothing(t *testing.T) {
	for _, x := range []struct {
		packed, unpacked string
		want             int
	}{
		{"a.x, a.y = 1, 2", "a.x = 1\na.y = 2", 2},
		{"var x, y int", "var x int\nvar y int", 2},
		{"a = T{x: 1, y: 2}", "a = T{\nx: 1,\ny: 2,\n}", 1},
		{"if x, ok = f(); ok { return }", "x, ok = f()\n\n// A comment.\nif ok {\nreturn\n}", 3},
	} {
		for _, body := range []string{x.packed, x.unpacked} {
			syntax, err := parser.ParseExpr("func() {" + body + "}")
			if err != nil {
				t.Fatal(err)
			}
			if got := statements(syntax); got != x.want {
				t.Errorf("%q has %d statements, want %d", body, got, x.want)
			}
		}
	}
}

// TestModules checks modules that embed imports itself, through another package, and not at all.
func TestModules(t *testing.T) {
	tree, err := Load(fstest.MapFS{
		"embed/embed.go":      {Data: []byte("package embed\nimport (\n\"net/http\"\n\"example.com/log/v2/sub\"\n\"github.com/coordd/coordd/server\"\n)")},
		"embed/embed_test.go": {Data: []byte("package embed\nimport \"example.com/test\"")},
		"server/server.go":    {Data: []byte("package server\nimport \"example.com/gateway\"")},
		"cmd/main.go":         {Data: []byte("package main\nimport \"example.com/flags\"")},
	})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	allowed := map[string]string{"example.com/log/v2": "a fixture", "example.com/flags": "a fixture"}
	modulesRule(allowed)(tree, func(f Finding) { got = append(got, f.Path+" "+f.What) })
	want := []string{
		"server/server.go server, which embed needs, imports example.com/gateway",
		"internal/archtest/modules.go embed does not import example.com/flags",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// TestTables checks that each entry in the tables of the rules has a reason.
func TestTables(t *testing.T) {
	for name, table := range map[string]map[string]string{
		"pureExceptions": pureExceptions, "longFunctions": longFunctions, "sleepAllowed": sleepAllowed,
		"packagesNamed": packagesNamed, "foreign": foreign,
	} {
		for entry, reason := range table {
			if len(reason) < 15 {
				t.Errorf("%s: %s has the reason %q", name, entry, reason)
			}
		}
	}
	for pkg, g := range globalUses {
		if g.why == "" || g.do == "" || (g.names == nil) == (g.but == nil) {
			t.Errorf("the entry of %s in globalUses is incomplete", pkg)
		}
	}
}

// TestSyntaxError checks that the error about an invalid file contains its name.
func TestSyntaxError(t *testing.T) {
	_, err := Load(fstest.MapFS{"wal/a.go": {Data: []byte("package wal\nfunc {")}})
	if err == nil || !strings.Contains(err.Error(), "wal/a.go:2") {
		t.Errorf("error %v", err)
	}
}

func TestWords(t *testing.T) {
	for name, want := range map[string]string{
		"newHTTPServer_test": "new http server test",
		"WatchManager":       "watch manager",
		"utilX":              "util x",
		"_":                  "",
		"ID":                 "id",
		"aB":                 "a b",
	} {
		if got := strings.Join(words(name), " "); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}
