package releases

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/tests/cluster"
)

const (
	root  = "../.."     // of the repository
	limit = time.Minute // for one step on a busy machine
)

var rewrite = flag.Bool("rewrite", false, "build the releases that -run selects, and store their data in testdata again")

// release is an earlier release. Its data directories and a snapshot are in testdata.
type release struct {
	number, commit string
	level          string // its highest format level

	once sync.Once
	err  error // of the build
}

// newest is the highest format level of the current release.
var newest = fmt.Sprint(member.MaxLevel)

// releases are all earlier releases, the oldest first.
var releases = []*release{
	{number: "0.1", commit: "d55903d", level: "1"},
	{number: "0.2", commit: "d8383ab", level: "1"},
	{number: "0.2.1", commit: "dcd75b4", level: "2"},
	{number: "0.2.2", commit: "dea3340", level: "3"},
	{number: "0.3", commit: "1d9e69f", level: "3"},
	{number: "0.4.0", commit: "ff970483", level: "4"},
	{number: "0.5.0", commit: "1e9b829f", level: "5"},
	{number: "0.6.0", commit: "064a7dbe", level: "5"},
	{number: "0.7.0", commit: "5f84c670", level: "5"},
	{number: "0.8.0", commit: "2c55b88b", level: "5"},
	{number: "0.9.0", commit: "3d3babb6", level: "5"},
}

// previous is the last release. It is the only one whose program runs beside the current one.
var previous = releases[len(releases)-1]

// since returns a release and all later ones.
func since(number string) []*release {
	return releases[slices.IndexFunc(releases, func(r *release) bool { return r.number == number }):]
}

// The manual has the only table from which users learn the commit and the level of a release.
func TestManualListsTheReleases(t *testing.T) {
	want := []string{fmt.Sprintf("| %s | this source | %s |", embed.Version, newest)}
	for _, r := range slices.Backward(releases) {
		want = append(want, fmt.Sprintf("| %s | `%s` | %s |", r.number, r.commit, r.level))
	}
	page := must.Get(os.ReadFile(filepath.Join(root, "docs", "upgrade.md")))(t)
	got := regexp.MustCompile("(?m)^\\| [0-9.]+ \\| (`[0-9a-f]+`|this source) \\| [0-9]+ \\|").FindAllString(string(page), -1)
	wantSame(t, got, want)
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
		t.Skip("the previous release is not built with -short; run make releases")
	}
	if _, err := output(root, "git", "cat-file", "-e", r.commit+"^{commit}"); err != nil {
		stop := t.Skipf
		if os.Getenv("COORDD_TEST_RELEASES") == "required" {
			stop = t.Fatalf
		}
		stop("this test needs git and a clone with commit %s (git fetch --unshallow): %v", r.commit, err)
	}
	r.once.Do(func() { r.err = r.build() })
	must.OK(t, r.err)
	return filepath.Join(builds, r.commit, "coordd")
}

// source returns the directory with the source of the release.
func (r *release) source(t *testing.T) string {
	t.Helper()
	return filepath.Dir(r.program(t))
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
