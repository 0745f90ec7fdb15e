package target

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// etcdVariable is the environment variable with the release of etcd to test, such as 3.7.
const etcdVariable = "COORDD_TEST_ETCD"

// Main is the TestMain of the packages that use this one. It builds coordd if necessary.
func Main(m *testing.M) { os.Exit(cluster.RunTests(m)) }

// IsEtcd reports whether the server under test is etcd.
func IsEtcd() bool { return os.Getenv(etcdVariable) != "" }

// SkipEtcd skips a test if the server is etcd. The reason describes how etcd differs.
func SkipEtcd(t testing.TB, reason string) {
	t.Helper()
	if IsEtcd() {
		t.Skip("etcd differs: " + reason)
	}
}

// server returns the path of the server under test.
func server(t testing.TB) string {
	t.Helper()
	if IsEtcd() {
		return testenv.Etcd(t, os.Getenv(etcdVariable), "etcd")
	}
	return cluster.Program(t)
}

// Program returns the path of the program with this name, such as etcdutl, that belongs to the server. For coordd, that
// is a link to coordd with the name.
func Program(t testing.TB, name string) string {
	t.Helper()
	if IsEtcd() {
		return testenv.Etcd(t, os.Getenv(etcdVariable), name)
	}
	link := filepath.Join(t.TempDir(), name)
	Must(t, os.Symlink(server(t), link))
	return link
}

// environment returns the environment of the test without variables that set flags, followed by
// the self-checks and more.
func environment(more []string) []string {
	env := slices.DeleteFunc(os.Environ(), func(e string) bool {
		return strings.HasPrefix(e, "ETCD") || strings.HasPrefix(e, "COORDD_")
	})
	return slices.Concat(env, []string{cluster.SelfChecks()}, more)
}

// Exec runs the server with additional environment variables until it ends, and returns its exit
// code and its output. After limit it kills the server, and the code is -1.
func Exec(t testing.TB, limit time.Duration, env []string, args ...string) (int, string) {
	t.Helper()
	return ExecProgram(t, limit, server(t), env, args...)
}

// ExecProgram is like Exec for another program.
func ExecProgram(t testing.TB, limit time.Duration, program string, env []string, args ...string) (int, string) {
	t.Helper()
	p := cluster.NewMember(t, filepath.Base(program))
	p.Use(program)
	p.Launch = func(cmd *exec.Cmd) (func(), error) {
		cmd.Args, cmd.Env, cmd.Dir = append(cmd.Args[:1], args...), environment(env), t.TempDir()
		return func() {}, nil
	}
	Must(t, p.Start())
	state := p.AwaitEnd(limit)
	p.Kill()
	return state.ExitCode(), p.Log() // the code of a nil state is -1
}
