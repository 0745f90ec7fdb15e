package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// binaryVariable is the environment variable with the program to test. Main builds the program if
// it is not set.
const binaryVariable = "COORDD_BINARY"

// Main is the TestMain of packages that start processes. It builds the program if necessary, runs
// the tests, and fails if they leave goroutines behind.
func Main(m *testing.M) {
	remove := mustProvide()
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		remove()
		os.Exit(code)
	}))
}

// MainWithEtcd is like Main for packages that run etcd in the process of the tests. It does not look for
// goroutines, since those of etcd may end long after it was closed.
func MainWithEtcd(m *testing.M) { os.Exit(RunTests(m)) }

// RunTests is like Main, but returns the exit code.
func RunTests(m *testing.M) int {
	remove := mustProvide()
	defer remove()
	return m.Run()
}

// mustProvide is like provide, but ends the process after an error.
func mustProvide() (remove func()) {
	remove, err := provide()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	return remove
}

// provide builds the program and sets binaryVariable, unless it is already set.
func provide() (remove func(), err error) {
	if os.Getenv(binaryVariable) != "" {
		return func() {}, nil
	}
	dir, err := os.MkdirTemp("", "coordd-tests-")
	if err != nil {
		return nil, err
	}
	remove = func() { _ = os.RemoveAll(dir) } // in the system's temporary directory
	file := filepath.Join(dir, "coordd")
	module, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/coordd/coordd").Output()
	if err != nil {
		remove()
		return nil, fmt.Errorf("cannot find the module of the program: %w", err)
	}
	build := exec.Command("go", "build", "-o", file, "./cmd/coordd")
	build.Dir = strings.TrimSpace(string(module)) // use its go.mod, not that of the tests
	if out, err := build.CombinedOutput(); err != nil {
		remove()
		return nil, fmt.Errorf("cannot build the program: %w\n%s", err, out)
	}
	return remove, os.Setenv(binaryVariable, file)
}

// Program returns the path of the program under test.
func Program(t testing.TB) string {
	t.Helper()
	file := os.Getenv(binaryVariable)
	if file == "" {
		t.Fatalf("no program: call cluster.Main in TestMain, or set %s", binaryVariable)
	}
	file, err := filepath.Abs(file)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// programResult is the result of a program.
type programResult struct {
	Code           int // -1 if a signal ended the program
	Stdout, Stderr string
}

// Run runs the program until it ends. It fails the test after limit.
func Run(t testing.TB, limit time.Duration, args ...string) programResult {
	t.Helper()
	return RunCommand(t, limit, Program(t), args...)
}

// RunCommand is like Run for a command that starts the program, such as prlimit.
func RunCommand(t testing.TB, limit time.Duration, name string, args ...string) programResult {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stdout, cmd.Stderr, cmd.Env = &stdout, &stderr, environment(selfChecksOf(t))
	cmd.SysProcAttr = childAttributes()
	err := cmd.Run()
	if ctx.Err() != nil {
		t.Fatalf("%s %q is still running after %v\n%s%s", name, args, limit, &stdout, &stderr)
	}
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return programResult{cmd.ProcessState.ExitCode(), stdout.String(), WithoutNotices(stderr.String())}
}

// environment returns the environment of the test without variables that configure the program,
// except for the assignment selfChecks.
func environment(selfChecks string) []string {
	env := []string{selfChecks}
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "ETCD_") && !strings.HasPrefix(e, "COORDD_") {
			env = append(env, e)
		}
	}
	return env
}

// artifactsVariable is the environment variable with the directory for the files of failed tests.
const artifactsVariable = "COORDD_TEST_ARTIFACTS"

// artifacts contains the directories that Artifacts has created, by name of the test.
var artifacts = struct {
	sync.Mutex
	of map[string]string
}{of: map[string]string{}}

// Artifacts creates a directory for the files of a failed test, and prints its path. It is in the
// directory COORDD_TEST_ARTIFACTS, or in the system's temporary directory. Each test has one such
// directory.
func Artifacts(t testing.TB) string {
	t.Helper()
	artifacts.Lock()
	defer artifacts.Unlock()
	if dir := artifacts.of[t.Name()]; dir != "" {
		return dir
	}
	top := os.Getenv(artifactsVariable)
	if top != "" {
		if err := os.MkdirAll(top, 0o755); err != nil {
			t.Error(err)
		}
	}
	dir, err := os.MkdirTemp(top, strings.ReplaceAll(t.Name(), "/", "-")+"-")
	if err != nil {
		t.Errorf("cannot create a directory for artifacts: %v", err)
		return ""
	}
	t.Logf("artifacts: %s", dir)
	artifacts.of[t.Name()] = dir
	return dir
}

// Eventually calls check until it returns nil. After limit it fails the test with the last error.
func Eventually(t testing.TB, limit time.Duration, check func() error) {
	t.Helper()
	if err := Poll(t.Context(), limit, check); err != nil {
		t.Fatal(err)
	}
}

// Poll calls check until it returns nil. After limit it returns the last error. The pauses between the calls
// become longer, up to 100 ms, since a check may be as expensive as the work that it waits for.
func Poll(ctx context.Context, limit time.Duration, check func() error) error {
	begin := time.Now()
	end := begin.Add(limit)
	for {
		err := check()
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return errors.Join(err, ctx.Err())
		case time.Now().After(end):
			return fmt.Errorf("after %v: %w", limit, err)
		}
		time.Sleep(min(max(time.Since(begin)/16, 10*time.Millisecond), 100*time.Millisecond))
	}
}
