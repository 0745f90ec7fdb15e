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
	"strconv"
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

var (
	buildAll = flag.Bool("all", false, "also build the releases whose data are in testdata, and upgrade their clusters")
	rewrite  = flag.Bool("rewrite", false, "build the releases whose data are in testdata, and store their data again")
)

// release is an earlier release.
type release struct {
	number, commit string

	level   string // its highest format level
	stored  bool   // whether its data are in testdata
	users   bool   // whether it has authentication
	archive bool   // whether it has the archive; those that it has written are in testdata
	secret  bool   // whether it has secrets; one that it has made is in testdata, with credentials and data
	dump    bool   // whether dumps that it has written are in testdata
	rebuild bool   // whether it has the command rebuild; directories that it has rebuilt are in testdata
	clock   string // the --revision-clock with which a restore creates data that it can open
	// tooOld matches its last words after it has read data of a higher level.
	tooOld *regexp.Regexp

	once sync.Once
	err  error // of the build
}

// newest is the highest format level of the current release.
var newest = fmt.Sprint(member.MaxLevel)

var (
	tooOldAtLevel1 = regexp.MustCompile("format level " + newest + " needs a newer release of coordd")
	tooOld         = regexp.MustCompile("(the cluster has format level|it raises the format level to|format level) " + newest + "(, | needs a newer release)")
)

// releases are all earlier releases, the oldest first.
var releases = []*release{
	{number: "0.1", commit: "d55903d", level: "1", stored: true},
	{number: "0.2", commit: "d8383ab", level: "1", users: true, clock: "long", tooOld: tooOldAtLevel1},
	{number: "0.2.1", commit: "dcd75b4", level: "2", stored: true, users: true, clock: "short", tooOld: tooOld},
	{number: "0.2.2", commit: "dea3340", level: "3", stored: true, users: true, clock: "short", tooOld: tooOld},
	{number: "0.3", commit: "1d9e69f", level: "3", stored: true, users: true, clock: "short", tooOld: tooOld},
	{number: "0.4.0", commit: "ff970483", level: "4", stored: true, users: true, archive: true, clock: "short", tooOld: tooOld},
	{number: "0.5.0", commit: "1e9b829f", level: "5", stored: true, users: true, archive: true, secret: true, clock: "short", tooOld: tooOld},
	{number: "0.6.0", commit: "064a7dbe", level: "5", stored: true, users: true, archive: true, secret: true, clock: "short", tooOld: tooOld},
	{number: "0.7.0", commit: "5f84c670", level: "5", stored: true, users: true, archive: true, secret: true, clock: "short", tooOld: tooOld},
	{number: "0.8.0", commit: "2c55b88b", level: "5", stored: true, users: true, archive: true, secret: true, dump: true, rebuild: true, clock: "short", tooOld: tooOld},
}

// previous is the last release.
var previous = releases[len(releases)-1]

// built reports whether the tests run the program of the release.
func (r *release) built() bool { return r == previous || r.writesData() }

// writesData reports whether the release writes its data during the test, instead of having them in testdata.
func (r *release) writesData() bool { return !r.stored || *buildAll || *rewrite }

// eachLower is like eachBelow, for the highest format level.
func eachLower(t *testing.T, test func(*testing.T, *release)) { eachBelow(t, member.MaxLevel, test) }

// eachBelow runs a test for each release that is built and lacks a format level. It omits the first
// release, from which no cluster upgrades member by member.
func eachBelow(t *testing.T, level member.Level, test func(*testing.T, *release)) {
	for _, r := range releases[1:] {
		if r.built() && must.Get(strconv.Atoi(r.level))(t) < int(level) {
			t.Run(r.number, func(t *testing.T) { test(t, r) })
		}
	}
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
	must.OK(t, r.err)
	return filepath.Join(builds, r.commit, "coordd")
}

// programIfBuilt is like program, but skips the test if only -all builds the release.
func (r *release) programIfBuilt(t *testing.T) string {
	t.Helper()
	if !r.built() {
		t.Skipf("release %s is built only with -all", r.number)
	}
	return r.program(t)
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
