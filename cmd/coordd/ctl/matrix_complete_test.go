package ctl_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/ctl"
	"github.com/coordd/coordd/internal/test/must"
)

// otherCommands are not about keys or locks, and need no row.
var otherCommands = strings.Fields(`
	abort-takeover alarm auth backup bench check console credentials defrag doctor downgrade endpoint hashkv import
	member migrate move-leader overrule quota rebuild rejoin remove-damaged role secret snapshot status tenant top user`)

// TestMatrixIsComplete names the packages, methods and commands that the source of the matrix does not use.
func TestMatrixIsComplete(t *testing.T) {
	source := readSource(t, "matrix_*_test.go")
	require := func(what, pattern string) {
		if !regexp.MustCompile(pattern).MatchString(source) {
			t.Errorf("%s has no row in matrix_test.go: add a feature whose code matches %s", what, pattern)
		}
	}
	for method := range reflect.TypeFor[*client.Client]().Methods() {
		require("the method Client."+method.Name, `x\.c\.`+method.Name+`\b`)
	}
	for method := range reflect.TypeFor[client.Users]().Methods() {
		require("the method Users."+method.Name, `users\.`+method.Name+`\(`)
	}

	// Packages offer their features as functions that take a client or a session.
	entry := regexp.MustCompile(`(?m)^func ([A-Z]\w*)(?:\[.*\])?\([^)]*\*(?:client\.Client|(?:concurrency\.)?Session)\b`)
	for _, dir := range clientPackages(t) {
		name := filepath.Base(dir)
		require("the package "+name, `/`+name+`"\n`)
		for _, match := range entry.FindAllStringSubmatch(readSource(t, filepath.Join(dir, "*.go")), -1) {
			require("the function "+name+"."+match[1], name+`\.`+match[1]+`\b`)
		}
	}

	for _, top := range ctl.Commands() {
		if slices.Contains(otherCommands, top.Name()) {
			continue
		}
		for _, c := range append([]*cobra.Command{top}, top.Commands()...) {
			require("the command "+c.CommandPath()+", which is not in otherCommands,", `(x\.cli|x\.cliBlocks|c\.execute)\([^"\n]*"`+c.CommandPath()+`[ "\\]`)
		}
	}

	table := readSource(t, "matrix_test.go")
	for _, match := range regexp.MustCompile(`(?m)^func (\w+)\(x \*cell\) \{`).FindAllStringSubmatch(source, -1) {
		if !regexp.MustCompile(`run: +` + match[1] + `\b`).MatchString(table) {
			t.Errorf("the feature %s has no row in matrix_test.go", match[1])
		}
	}
}

// clientPackages returns the directories of client and of the public packages below it.
func clientPackages(t *testing.T) (dirs []string) {
	must.OK(t, filepath.WalkDir("../../../client", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		// Package keyspace is not for programs.
		if slices.Contains([]string{"internal", "testdata", "keyspace"}, entry.Name()) {
			return fs.SkipDir
		}
		dirs = append(dirs, name)
		return nil
	}))
	return dirs
}

// readSource returns the text of all files that match a pattern.
func readSource(t *testing.T, pattern string) string {
	var all strings.Builder
	for _, name := range must.Get(filepath.Glob(pattern))(t) {
		all.Write(must.Get(os.ReadFile(name))(t))
	}
	return all.String()
}
