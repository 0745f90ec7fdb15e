//go:build mutate

package mutation

import (
	"bytes"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/coordd/coordd/internal/test/must"
)

var (
	only    = flag.String("mutate.only", "", "pattern for the names of the mutations to run")
	seeds   = flag.Int("mutate.seeds", 200, "largest number of seeds for each mutation")
	seconds = flag.Int("mutate.seconds", 180, "time limit for each series of seeds in seconds; a mutation has up to two")
	limit   = flag.Duration("mutate.limit", time.Minute, "time after which a seed counts as hanging; use more on a busy machine")
)

// TestCaught adds each bug to a copy of the module, and expects the simulation or a test to fail there.
func TestCaught(t *testing.T) {
	pattern := must.Get(regexp.Compile(*only))(t)
	switched, plain := t.TempDir(), t.TempDir()
	must.OK(t, copyModule(switched), copyModule(plain))
	withoutSwitch := addSwitches(t, switched, Mutations()) // all, so that runs with other patterns share the build
	selected := slices.DeleteFunc(Mutations(), func(m Mutation) bool { return !pattern.MatchString(m.Name) })
	for _, s := range []suite{simulation, drills, rebuilds, orders, wiped, whole} {
		if slices.ContainsFunc(selected, func(m Mutation) bool { return m.suite() == s }) {
			s.build(t, switched)
			if failed, r := s.run(switched, 1, checkedSeeds); failed {
				t.Fatalf("seed %s of the %s fails without a bug: %s", r.seed, s, r.saw)
			}
		}
	}
	inSim := must.Get(exec.Command("go", "-C", filepath.Join(plain, "tests"), "list", "-deps", "-test", "./internal/sim").Output())(t)
	var rows []row
	for _, m := range selected {
		t.Run(m.Name, func(t *testing.T) {
			t.Setenv(variable, m.Name)
			dir, undo := switched, func() { t.Setenv(variable, "") }
			if slices.Contains(withoutSwitch, m) {
				dir, undo = plain, m.apply(t, plain)
				defer undo()
				m.suite().build(t, plain)
			}
			r := m.catch(t, dir, bytes.Contains(inSim, []byte("/coordd/"+path.Dir(m.File)+"\n")), undo)
			r.bug = m.Name
			t.Log(r)
			rows = append(rows, r)
		})
	}
	fmt.Fprint(t.Output(), table(rows))
}

// checkedSeeds is the number of seeds that must pass without a bug.
const checkedSeeds = 10

// quickSeeds returns the number of seeds after which the tests of a package get their turn. They find most rare bugs
// sooner than further seeds.
func quickSeeds(pkg string) int {
	if pkg == "server" { // its tests take as long as thirty seeds
		return checkedSeeds
	}
	return 2
}

// catch runs the first seeds without drills, the tests of the mutated package and all seeds in dir, until one of them
// fails. It runs seeds only if that package is simulated. undo removes the bug.
func (m Mutation) catch(t *testing.T, dir string, simulated bool, undo func()) row {
	pkg, s := path.Dir(m.File), m.suite()
	caught, r := false, row{saw: "does not contain the package"}
	if simulated && s == simulation {
		caught, r = s.run(dir, 1, min(*seeds, quickSeeds(pkg)), "-sim.nodrills")
	}
	if drill := m.ownDrill(); s == drills && drill != "" {
		caught, r = s.run(dir, 1, *seeds, "-sim.only", drill)
	}
	rare := slices.Contains(rareGuardMutations(), m)
	if rare {
		r.saw = "does not depend on this guard"
	}
	if rare || !caught && s == simulation {
		if test, took := runTests(t, dir, pkg, "."); test != "" {
			undo()
			if also, _ := runTests(t, dir, pkg, "^"+test+"$"); also != "" {
				t.Fatalf("%s also fails without the bug", also)
			}
			return row{by: fmt.Sprintf("`%s` of `%s`", test, pkg), saw: "the simulation: " + r.saw, took: took}
		}
	}
	if !caught && (simulated || s == whole) {
		caught, r = s.run(dir, 1, *seeds)
	}
	if !caught {
		t.Errorf("not caught: %s", r.saw)
		r.by = nobody
	}
	return r
}

// ownDrill returns the drill after which a bug is named, or "". It runs first, because alone it reaches a rare case
// several times sooner than all drills together.
func (m Mutation) ownDrill() string {
	subject, _, _ := strings.Cut(strings.TrimPrefix(m.Name, "drill-"), "-")
	return map[string]string{
		"archive":  "archiving",
		"careless": "careless",
		"failover": "failover",
		"hold":     "catchup",
		"innocent": "innocent",
		"late":     "latecomers",
		"sessions": "sessions",
	}[subject]
}

// neededTests matches the paths that are copied from the module tests.
var neededTests = regexp.MustCompile(`^(|go\.mod|go\.sum|(internal|whole)(/.*)?)$`)

// copyModule copies the module to dir, with the files that its tests read, the simulation and tests/whole.
func copyModule(dir string) error {
	return filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		top, below, _ := strings.Cut(filepath.ToSlash(rel), "/")
		switch {
		case top == "tests" && !neededTests.MatchString(below) || top == "tools" || top == "bin" || top == "dist" || top == "coordd-data" || strings.HasPrefix(top, ".") && top != ".":
			if d.IsDir() {
				return fs.SkipDir
			}
			return nil
		case d.IsDir():
			return os.MkdirAll(filepath.Join(dir, rel), 0o755)
		case !d.Type().IsRegular():
			return nil
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(dir, rel), data, 0o644)
	})
}

// apply applies the mutation to a copy of the module, and returns a function that restores the
// file.
func (m Mutation) apply(t *testing.T, dir string) (undo func()) {
	path := filepath.Join(dir, filepath.FromSlash(m.File))
	data := must.Get(os.ReadFile(path))(t)
	must.OK(t, os.WriteFile(path, []byte(m.mutate(t, string(data))), 0o644))
	return func() { must.OK(t, os.WriteFile(path, data, 0o644)) }
}

// suite is a test with seeds.
type suite string

const (
	simulation suite = "simulation"
	drills     suite = "drills"
	rebuilds   suite = "drill of rebuild"
	orders     suite = "drill of orders"
	wiped      suite = "drills of wiped members and clones"
	whole      suite = "whole members"
)

// suite returns the test that looks for the bug.
func (m Mutation) suite() suite {
	switch {
	case slices.Contains(drillMutations(), m):
		return drills
	case slices.Contains(rebuildMutations(), m), slices.Contains(rareGuardMutations(), m):
		return rebuilds
	case slices.Contains(orderMutations(), m):
		return orders
	case slices.Contains(wipedMutations(), m):
		return wiped
	case slices.Contains(wholeMutations(), m):
		return whole
	}
	return simulation
}

// program returns the path of the compiled suite in a copy of the module. It is in the directory of its package.
func (s suite) program(dir string) string {
	if s == whole {
		return filepath.Join(dir, "tests", "whole", "whole.test")
	}
	return filepath.Join(dir, "tests", "internal", "sim", "sim.test")
}

// flags returns the flags of the program for n seeds.
func (s suite) flags(first, n int) []string {
	prefix, flags := "-", []string{"-test.run", "^TestSeeds$", "-test.v", "-test.timeout", "0"}
	if s != whole {
		prefix, flags = "-sim.", append(flags, "-sim.shrink", "0", fmt.Sprintf("-sim.drill=%t", s == drills))
	}
	if drill := map[suite]string{rebuilds: "rebuild", orders: "orders", wiped: "wiped|clones"}[s]; drill != "" {
		flags = append(flags, "-sim.only", drill)
	}
	return append(flags, prefix+"seed", fmt.Sprint(first), prefix+"n", fmt.Sprint(n),
		prefix+"limit", limit.String(), prefix+"budget", fmt.Sprintf("%ds", *seconds))
}

// build compiles the suite in dir.
func (s suite) build(t *testing.T, dir string) {
	t.Helper()
	cmd := exec.Command("go", "test", "-vet=off", "-ldflags=-w", "-c", "-o", s.program(dir))
	cmd.Dir = filepath.Dir(s.program(dir))
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("the mutated module does not compile: %v\n%s", err, text)
	}
}

// Parts of the output of a failed simulation: the failed seed with its error, the first violation
// or the crash of its process, and the summary.
var (
	failedSeed = regexp.MustCompile(`(?m)^\s*(?:panic: )?seed (\d+) failed: (.*)$`)
	violation  = regexp.MustCompile(`(?m)^\s*violations:\n\s*(.*)$|^\s*((?:panic|fatal error): .*)$`)
	sum        = regexp.MustCompile(`(?m)^\s*(\d+) seeds from .*$`)
)

// run runs the suite until a seed fails, and returns the first violation. A seed that hangs
// has failed, too.
func (s suite) run(dir string, first, n int, flags ...string) (caught bool, r row) {
	begin := time.Now()
	cmd := exec.Command(s.program(dir), append(s.flags(first, n), flags...)...)
	cmd.Dir = dir
	text, err := cmd.CombinedOutput()
	r.by, r.took = string(s), time.Since(begin)
	found := failedSeed.FindSubmatchIndex(text)
	switch {
	case err == nil:
		r.saw = "no failure"
		if all := sum.FindSubmatch(text); all != nil {
			r.saw = fmt.Sprintf("%s seeds passed", all[1])
		}
		return false, r
	case found == nil:
		r.saw = "failed without naming a seed: " + string(text[max(0, len(text)-2000):])
		return false, r
	}
	r.seed, r.saw = string(text[found[2]:found[3]]), string(text[found[4]:found[5]])
	if what := violation.FindSubmatch(text[found[1]:]); what != nil {
		r.saw = string(what[1]) + string(what[2])
	}
	return true, r
}

// failedTest matches the first failed test.
var failedTest = regexp.MustCompile(`(?m)^\s*--- FAIL: (\S+)`)

// runTests runs the tests of a package whose names match a pattern. It returns the first one that fails, or "".
// A panic in a goroutine of the product names no test, so the result is then a pattern for all tests.
func runTests(t *testing.T, dir, pkg, pattern string) (failed string, took time.Duration) {
	begin := time.Now()
	cmd := exec.Command("go", "test", "-vet=off", "-ldflags=-w", "-failfast", "-count", "1", "-timeout", "5m", "-run", pattern, "./"+pkg)
	cmd.Dir = dir
	text, err := cmd.CombinedOutput()
	if found := failedTest.FindSubmatch(text); err != nil && found != nil {
		failed = string(found[1])
	} else if err != nil && bytes.Contains(text, []byte("panic: ")) && !bytes.Contains(text, []byte("test timed out")) {
		failed = "Test.*"
	} else if err != nil {
		t.Logf("the tests of %s ended without naming a test: %v\n%s", pkg, err, text[:min(len(text), 2000)])
	}
	return failed, time.Since(begin)
}

// nobody stands in the table for a bug that was not caught.
const nobody = "nothing"

// row is the result of one mutation.
type row struct {
	bug, by, seed, saw string
	took               time.Duration // without compiling, if the simulation caught the bug
}

// folder matches the directory of a run, which is different each time.
var folder = regexp.MustCompile(`/\S*/run-\d+/`)

// String returns the row of a Markdown table.
func (r row) String() string {
	saw := []rune(folder.ReplaceAllString(r.saw, ""))
	for i, c := range saw {
		if !unicode.IsPrint(c) || c == '|' {
			saw[i] = '·' // it would end the line or the cell, or not be seen
		}
	}
	if len(saw) > 120 {
		saw = append(saw[:120], '…')
	}
	return fmt.Sprintf("| `%s` | %s | %s | %.1f | %s |", r.bug, r.by, r.seed, r.took.Seconds(), string(saw))
}

// table returns the results as a Markdown table, and how many bugs each kind of test has caught.
func table(rows []row) string {
	var b strings.Builder
	b.WriteString("\n| bug | caught by | seed | seconds | what was seen first |\n|---|---|---|---|---|\n")
	caught := map[string]int{}
	for _, r := range rows {
		fmt.Fprintln(&b, r)
		caught[r.by]++
	}
	caught[string(drills)] += caught[string(rebuilds)] + caught[string(orders)] + caught[string(wiped)]
	bySeeds := caught[string(simulation)] + caught[string(drills)] + caught[string(whole)]
	fmt.Fprintf(&b, "\n%d bugs: %d caught by the simulation, %d by its drills, %d by whole members, "+
		"%d by tests of their packages, and %d not caught\n", len(rows), caught[string(simulation)],
		caught[string(drills)], caught[string(whole)], len(rows)-bySeeds-caught[nobody], caught[nobody])
	return b.String()
}
