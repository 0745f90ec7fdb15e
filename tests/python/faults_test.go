package python

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/faults"
	"github.com/coordd/coordd/tests/hosts"
)

const source = "../../sdk/python/src"

var pythonFlag = flag.String("python", "/usr/bin/python3", "interpreter that has h11 and wsproto")

func TestMain(m *testing.M) {
	faults.Become()
	if len(os.Args) == 5 && os.Args[1] == golang {
		contendInGo(os.Args[2], os.Args[4])
	}
	os.Exit(cluster.RunTests(m))
}

// deploy returns a deployment, or nil if the test has run in another process.
func deploy(t *testing.T, secret bool) *hosts.Deployment {
	t.Parallel()
	if err := exec.Command(*pythonFlag, "-c", "import h11, wsproto").Run(); err != nil {
		testenv.Missing(t, "%s lacks a module (%v): apt-get install python3-h11 python3-wsproto", *pythonFlag, err)
	}
	if !hosts.Isolated(t, "-python="+*pythonFlag, fmt.Sprint("-test.short=", testing.Short())) {
		return nil
	}
	d := hosts.Deploy(t, hosts.Config{Secret: secret, IPv6: secret, InMemory: true})
	must.OK(t, d.AwaitService())
	return d
}

func TestBehindNginx(t *testing.T) { testFaults(t, false, []string{threads, asyncio}) }

func TestWithSecret(t *testing.T) { testFaults(t, true, []string{asyncio, threads}) }

// testFaults plays each scene with one of the two kinds in turn. A long run adds the other kinds, and the faults of
// package hosts.
func testFaults(t *testing.T, secret bool, kinds []string) {
	d := deploy(t, secret)
	if d == nil {
		return
	}
	r := newRun(t, d, source)
	routes := []int{proxied, direct}
	for i, s := range scenes {
		r.play(s, kinds[i%2], routes[i/2%2])
		if !testing.Short() {
			r.play(s, kinds[1-i%2], routes[1-i/2%2])
			r.play(s, golang, routes[i%2])
		}
	}
	if !testing.Short() {
		rng := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
		for _, f := range hosts.Faults(d.Config) {
			if !f.Extra {
				must.OK(t, d.Endure(f, rng))
			}
		}
	}
	r.awaitTurns()
	r.awaitObservers()
	must.OK(t, r.check())
}
