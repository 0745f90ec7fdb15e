package manual

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/tests/cluster"
)

// eachSection calls f in a parallel subtest for each section of a page that has commands.
func eachSection(t *testing.T, page string, f func(*testing.T, section)) {
	t.Parallel()
	for _, s := range sections(t, page, "sh", "console", "yaml") {
		t.Run(s.heading, func(t *testing.T) {
			t.Parallel()
			f(t, s)
		})
	}
}

func TestReadme(t *testing.T) {
	t.Parallel()
	repository, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	// go run keeps the program in its cache. Building it on a busy machine takes longer than the wait for the cluster.
	if out, err := exec.CommandContext(t.Context(), "go", "-C", repository, "run", "./cmd/coordd", "version").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	port := testport.Reserve(t, 22) // the members are ten ports apart
	x := newTerminal(t, fmt.Sprintf("127.0.0.1:%d", port),
		"go install", fmt.Sprintf(`rm bin/coordd && GOBIN="$PWD/bin" go -C %q install`, repository),
		"go run ./cmd/coordd cluster", fmt.Sprintf(`go -C %q run ./cmd/coordd cluster --base-port %d --data-dir "$PWD/coordd-data"`, repository, port),
		"make test", fmt.Sprintf("grep -q ^test: %q/Makefile", repository), // it would run this test
		"coordd status", "coordd status || coordd status || test $? = 2", // a busy machine answers late, or needs attention
	)
	for _, s := range sections(t, "README.md", "sh", "console") {
		x.follow(s.blocks...)
	}
}

// Each section of the page configures the same member in another way.
func TestConfiguration(t *testing.T) {
	eachSection(t, "docs/configuration.md", func(t *testing.T, s section) {
		clients, peers := testport.Address(t), testport.Address(t)
		x := newTerminal(t, clients, "127.0.0.1:2379", clients, "127.0.0.1:2380", peers)
		x.follow(s.blocks...)
		x.follow(block{"console", fmt.Sprintf("$ coordd member list\n…, started, m1, http://%s, http://%s, false\n$ ls m1.etcd\n…member…", peers, clients)})
	})
}

// Each section of the page begins with an empty cluster. TestGuides runs the commands of docs/locks.md.
func TestLockPages(t *testing.T) {
	eachSection(t, "docs/lock-api.md", func(t *testing.T, s section) {
		address := strings.TrimPrefix(cluster.New(t, 1, "--unsafe-no-fsync").Members[0].ClientURL, "http://")
		newTerminal(t, address, "localhost:2379", address).follow(s.blocks...)
	})
}

func TestRetries(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 1, "--unsafe-no-fsync")
	c.AwaitLevel(t)
	address := strings.TrimPrefix(c.Members[0].ClientURL, "http://")
	for _, s := range subsections(t, "docs/clients.md", "Retry a write safely", "sh", "console") {
		newTerminal(t, address, "localhost:2379", address).follow(s.blocks...)
	}
}

// The sections of the page build on each other.
func TestConcepts(t *testing.T) {
	t.Parallel()
	port := testport.Reserve(t, 22) // the members are ten ports apart
	x := newTerminal(t, fmt.Sprintf("127.0.0.1:%d", port),
		"coordd cluster", fmt.Sprint("coordd cluster --base-port ", port),
		"lease=", "echo >lease ", "$lease", "$(cat lease)", // each command has a shell of its own
		"coordd status", `until text=$(coordd status); do sleep 0.2; done; echo "$text"`, // a busy machine answers late
	)
	for _, s := range sections(t, "docs/concepts.md", "sh", "console") {
		x.follow(s.blocks...)
	}
}
