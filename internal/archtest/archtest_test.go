package archtest

import (
	"fmt"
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

// TestSyntaxError checks that the error about an invalid file contains its name.
func TestSyntaxError(t *testing.T) {
	_, err := Load(fstest.MapFS{"wal/a.go": {Data: []byte("package wal\nfunc {")}})
	if err == nil || !strings.Contains(err.Error(), "wal/a.go:2") {
		t.Errorf("error %v", err)
	}
}
