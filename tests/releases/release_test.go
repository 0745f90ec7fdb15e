package releases

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/tests/cluster"
)

const (
	root  = "../.."     // of the repository
	limit = time.Minute // for one step on a busy machine
)

// release is an earlier release.
type release struct {
	commit string
	users  bool   // whether it has authentication
	level  string // its highest format level
	clock  string // the --revision-clock with which a restore creates data of that level
	// tooOld matches its last words after it has read data of a higher level.
	tooOld *regexp.Regexp

	once sync.Once
	err  error // of the build
}

var (
	first  = &release{commit: "d55903d"}
	second = &release{commit: "d8383ab", users: true, level: "1", clock: "long",
		tooOld: regexp.MustCompile("format level " + newest + " needs a newer release of coordd")}
	third = &release{commit: "dcd75b4", users: true, level: "2", clock: "short",
		tooOld: regexp.MustCompile("(the cluster has format level|it raises the format level to|format level) " + newest + "(, | needs a newer release)")}
	previous = &release{commit: "dea3340", users: true, level: "3"}
)

// newest is the highest format level of the current release.
var newest = fmt.Sprint(member.MaxLevel)

// rolling are the releases from which a cluster upgrades member by member.
var rolling = []*release{second, third, previous}

// eachRolling runs a test for each of these releases.
func eachRolling(t *testing.T, test func(*testing.T, *release)) {
	for _, r := range rolling {
		t.Run(r.commit, func(t *testing.T) { test(t, r) })
	}
}

// eachLower runs a test for each of them that lacks the highest format level.
func eachLower(t *testing.T, test func(*testing.T, *release)) {
	for _, r := range rolling {
		if r.level != newest {
			t.Run(r.commit, func(t *testing.T) { test(t, r) })
		}
	}
}

// hold returns the flag that keeps a cluster at the format level of the release.
func (r *release) hold() string { return "--max-format-level=" + r.level }

// builds is the directory with the sources and programs of the releases.
var builds string

func TestMain(m *testing.M) {
	var err error
	if builds, err = os.MkdirTemp("", "coordd-releases-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := cluster.RunTests(m)
	_ = os.RemoveAll(builds) // in the system's temporary directory
	os.Exit(code)
}

// program returns the program of the release, which is in the directory with its source.
func (r *release) program(t *testing.T) string {
	t.Helper()
	if testing.Short() {
		t.Skip("earlier releases are not built with -short; run make releases")
	}
	if _, err := output(root, "git", "cat-file", "-e", r.commit+"^{commit}"); err != nil {
		stop := t.Skipf
		if os.Getenv("COORDD_TEST_RELEASES") == "required" {
			stop = t.Fatalf
		}
		stop("this test needs git and a clone with commit %s (git fetch --unshallow): %v", r.commit, err)
	}
	r.once.Do(func() { r.err = r.build() })
	check(t, r.err)
	return filepath.Join(builds, r.commit, "coordd")
}

func (r *release) build() error {
	dir := filepath.Join(builds, r.commit)
	if _, err := output(root, "git", "archive", "--prefix", r.commit+"/", "-o", dir+".tar", r.commit); err != nil {
		return err
	}
	if _, err := output(builds, "tar", "-xf", dir+".tar"); err != nil {
		return err
	}
	// With -trimpath, the build cache does not depend on the temporary directory.
	_, err := output(dir, "go", "build", "-trimpath", "-buildvcs=false", "-o", "coordd", "./cmd/coordd")
	return err
}

// output runs a command in a directory, and returns its standard output.
func output(dir, name string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %q: %w\n%s%s", name, args, err, out, &stderr)
	}
	return string(out), nil
}

// run runs a command of a program, which must succeed, and returns its standard output.
func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	r := cluster.RunCommand(t, limit, program, args...)
	if r.Code != 0 {
		t.Fatalf("%s %q: exit code %d\n%s%s", program, args, r.Code, r.Stdout, r.Stderr)
	}
	return r.Stdout
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		check(t, err)
		return v
	}
}
