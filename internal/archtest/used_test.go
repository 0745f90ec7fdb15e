package archtest

import (
	"fmt"
	"slices"
	"testing"
	"testing/fstest"
)

func TestUsed(t *testing.T) {
	root := fstest.MapFS{
		"wal/a.go": {Data: []byte(`package wal
type Log struct{}
func Open() *Log { return nil }
func Forgotten() {}
func (l *Log) Append() {}
func (l *Log) Idle() {}
func (l *Log) Asked() {}
func (l *Log) String() string { return "" }
const (
	Small = iota
	Large
)
var ErrFull error
func Tested() {}
func Excepted() {}
`)},
		"snap/a.go":           {Data: []byte("package snap\nfunc Late() {}\n")},
		"raftnode/a.go":       {Data: []byte("package raftnode\nimport \"github.com/coordd/coordd/wal\"\nfunc run() { wal.Open().Append(); _ = wal.Large }\n")},
		"raftnode/a_test.go":  {Data: []byte("package raftnode\nimport \"github.com/coordd/coordd/wal\"\nfunc test() { wal.Tested() }\n")},
		"server/a.go":         {Data: []byte("package server\ntype log interface{ Asked() }\n")},
		"client/for_users.go": {Data: []byte("package client\nfunc New() {}\n")},
	}
	tree, err := Load(root)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	exceptions := map[string]string{"wal Excepted": "a fixture", "snap": "a fixture", "wal Open": "a fixture"}
	usedRule(exceptions)(tree, func(f Finding) { got = append(got, fmt.Sprintf("%s:%d %s", f.Path, f.Line, f.What)) })
	want := []string{
		"internal/archtest/used.go:0 unneeded exception for wal Open, which is used or does not exist",
		"wal/a.go:14 exported Tested, which no other package uses",
		"wal/a.go:4 exported Forgotten, which no other package uses",
		"wal/a.go:6 exported Log.Idle, which no other package uses",
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
