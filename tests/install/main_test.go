package install

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

const (
	root   = "../.."
	module = "github.com/coordd/coordd"
)

// shared is the directory for the files that several tests use.
var shared string

func TestMain(m *testing.M) {
	var err error
	if shared, err = os.MkdirTemp("", "coordd-install-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer os.RemoveAll(shared)
	m.Run()
}

// missing skips a test that cannot run here, or fails it if all tests are required.
func missing(t *testing.T, format string, args ...any) {
	t.Helper()
	if os.Getenv("COORDD_TEST_CLIENTS") == "required" {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}

// needs skips a test with -short, and calls missing for a program that is not installed.
func needs(t *testing.T, programs ...string) {
	t.Helper()
	if testing.Short() {
		t.Skip("the test takes minutes to compile; run it with: make test-install")
	}
	for _, name := range programs {
		if _, err := exec.LookPath(name); err != nil {
			missing(t, "the test needs the program %s: %v", name, err)
		}
	}
}

// needsRoot is like needs for a test that changes its root directory and its user.
func needsRoot(t *testing.T, programs ...string) {
	t.Helper()
	if needs(t, programs...); os.Geteuid() != 0 {
		missing(t, "the test needs root, to run programs in another root directory and as another user")
	}
}

// command returns a command that ends with the tests. It has no variables that configure coordd or git,
// except for the self-checks.
func command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(e string) bool {
		return strings.HasPrefix(e, "ETCD") || strings.HasPrefix(e, "COORDD_") || strings.HasPrefix(e, "GIT_")
	})
	cmd.Env = append(cmd.Env, "GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_CONFIG_NOSYSTEM=1", "GOWORK=off", cluster.SelfChecks())
	if name == "go" {
		cmd.Env = append(cmd.Env, "GOGC=400") // saves time of the compiler
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// try runs a command and returns its standard output. An error contains all output.
func try(cmd *exec.Cmd) (string, error) {
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("%q: %w\n%s%s", cmd.Args, err, &stdout, &stderr)
	}
	return stdout.String(), nil
}

// output is like try, but fails the test after an error.
func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := try(cmd)
	must.OK(t, err)
	return out
}

func read(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	must.OK(t, err)
	return string(text)
}

// documented returns the command of the pages on installing that begins with the given words, for this architecture.
func documented(t *testing.T, words string) string {
	t.Helper()
	pages := read(t, root, "docs/install.md") + read(t, root, "docs/production.md")
	found := regexp.MustCompile("(?m)(?:^ {4,}|`)(" + words + "[^`\n]*)").FindStringSubmatch(pages)
	if found == nil {
		t.Fatalf("the pages have no command %q", words)
	}
	return strings.ReplaceAll(found[1], "amd64", runtime.GOARCH)
}

// once returns a function that runs a script in the directory shared, the first time that it is called. It returns the
// output. The script has the path of the checkout in $1, and the platform of this machine in $2.
func once(script string) func(*testing.T) string {
	run := sync.OnceValues(func() (string, error) {
		checkout, err := filepath.Abs(root)
		if err != nil {
			return "", err
		}
		cmd := command("sh", "-ec", script, "sh", checkout, runtime.GOOS+"/"+runtime.GOARCH)
		cmd.Dir = shared
		return try(cmd)
	})
	return func(t *testing.T) string {
		t.Helper()
		out, err := run()
		must.OK(t, err)
		return strings.TrimSpace(out)
	}
}

// commit creates the repository coordd.git, and returns its only commit. The same files give the same
// commit, so the build cache serves a second run.
var commit = once(`
	git init --quiet --bare --initial-branch main coordd.git
	export GIT_DIR="$PWD/coordd.git" GIT_WORK_TREE="$1" GIT_AUTHOR_DATE=2026-01-02T03:04:05Z GIT_COMMITTER_DATE=2026-01-02T03:04:05Z
	cd "$1"
	git add --all
	git -c user.name=test -c user.email= commit --quiet --message test
	git rev-parse HEAD`)

// makeDist runs make dist in a clone of coordd.git.
var makeDist = once(`
	git clone --quiet coordd.git clone
	GOGC=400 make -C clone dist PLATFORMS="$2"`)

// result returns the path of the result of make dist for this machine that has the given ending.
func result(t *testing.T, ending string) string {
	t.Helper()
	needs(t, "git", "make")
	commit(t)
	makeDist(t)
	return filepath.Join(shared, "clone", "dist", fmt.Sprintf("coordd_%s_linux_%s%s", embed.Version, runtime.GOARCH, ending))
}

// checkVersion checks the output of a command with --version.
func checkVersion(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	want := fmt.Sprintf("etcd Version: %s\nGit SHA: %.7s (coordd Version: %s)\n", embed.APIVersion, commit(t), embed.Version)
	if got := output(t, cmd); !strings.HasPrefix(got, want) {
		t.Errorf("--version has printed\n%swant\n%s", got, want)
	}
}
