package archtest

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestFrozen(t *testing.T) {
	for _, c := range []struct{ file, source, want string }{
		{"wal/b.go", "type Log struct{ f func(A int) }; type t struct{ A int }; func (t) M() {}", ""},
		{"wal/b_test.go", "func New() {}", ""},
		{"wal/internal/b.go", "func New() {}", ""},
		{"client/new/b.go", "func New() {}", ""},
		{"wal/b.go", "func (*Log) New() {}", "2 exported names instead of 1"},
		{"wal/b.go", "const (A = 1; B = 2)", "3 exported names instead of 1"},
		{"wal/b.go", "type Log struct{ A, B int; io.Reader }", "4 exported names instead of 1"},
		{"wal/b.go", "type I interface{ M() }", "3 exported names instead of 1"},
		{"embed/new/b.go", "var A = 1", "1 exported names instead of 0; no mark in the package comment"},
	} {
		tree, err := Load(fstest.MapFS{
			"wal/a.go": {Data: []byte("// Package wal is a log.\n//\n// " + unsupportedMark + "\npackage wal\ntype Log struct{}")},
			c.file:     {Data: []byte("package wal\n" + c.source)},
		})
		if err != nil {
			t.Fatal(err)
		}
		var found []string
		frozenRule(map[string]int{"wal": 1})(tree, func(f Finding) { found = append(found, f.What) })
		if got := strings.Join(found, "; "); got != c.want {
			t.Errorf("%s with %q: got %q, want %q", c.file, c.source, got, c.want)
		}
	}
}
