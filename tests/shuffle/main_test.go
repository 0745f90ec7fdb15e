package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// dependent has a test that passes only after the other one.
const dependent = `package p

import "testing"

var prepared bool

func TestFirst(t *testing.T) { prepared = true }

func TestSecond(t *testing.T) {
	if !prepared {
		t.Error("nothing is prepared")
	}
}
`

// example returns the options for a module with the packages good, bad and untested.
func example(t *testing.T) options {
	root := t.TempDir()
	for name, content := range map[string]string{
		"go.mod":         "module example\n",
		"good/p_test.go": "package p\nimport \"testing\"\nfunc TestGood(t *testing.T) {}\n",
		"bad/p_test.go":  dependent,
		"untested/p.go":  "package p\n",
	} {
		path := filepath.Join(root, name)
		must.OK(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must.OK(t, os.WriteFile(path, []byte(content), 0o600))
	}
	return options{
		goTool:   "go",
		root:     root,
		patterns: []string{"./good", "./..."},
		only:     ".",
		rounds:   1,
		seed:     1,
		jobs:     2,
		logs:     t.TempDir(),
	}
}

func TestFindsAndRepeatsADependence(t *testing.T) {
	o := example(t)
	o.rounds = 8
	var out strings.Builder
	err := run(t.Context(), o, &out)
	found := regexp.MustCompile(`--- FAIL: TestSecond.*\n  output: (.*)\n  repeat: make shuffle PACKAGES=(\S+) SEED=(\d+) LOAD=(busy) `).
		FindStringSubmatch(out.String())
	if err == nil || found == nil || !strings.Contains(out.String(), "2 of 2 packages have passed") {
		t.Fatalf("some orders must pass, and others fail; the error is %v:\n%s", err, &out)
	}
	if log := must.Get(os.ReadFile(found[1]))(t); !strings.Contains(string(log), "nothing is prepared") {
		t.Errorf("the saved output is:\n%s", log)
	}

	o.patterns = []string{found[2]}
	o.seed = must.Get(strconv.ParseInt(found[3], 10, 64))(t)
	o.load = found[4]
	o.rounds = 1
	out.Reset()
	// The first line ends with the test's duration.
	_, rest, _ := strings.Cut(found[0], "\n")
	err = run(t.Context(), o, &out)
	if err == nil || !strings.Contains(out.String(), "--- FAIL: TestSecond") || !strings.Contains(out.String(), rest) {
		t.Errorf("the printed settings do not repeat the failure; the error is %v:\n%s", err, &out)
	}
}

func TestPassesOnlyIfTestsHaveRun(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*options)
		passes bool
	}{
		"good tests":        {func(*options) {}, true},
		"no tests":          {func(o *options) { o.patterns = []string{"./untested"} }, false},
		"a missing package": {func(o *options) { o.patterns = []string{"./good", "./missing"} }, false},
		"no rounds":         {func(o *options) { o.rounds = 0 }, false},
		"an unknown load":   {func(o *options) { o.load = "heavy" }, false},
	} {
		o := example(t)
		o.patterns = []string{"./good"}
		c.change(&o)
		if err := run(t.Context(), o, t.Output()); (err == nil) != c.passes {
			t.Errorf("%s: the error is %v", name, err)
		}
	}
}
