package hosts_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/faults"
	"github.com/coordd/coordd/tests/hosts"
)

var (
	durationFlag = flag.Duration("duration", 0, "duration of a long run, with all deployments and all faults in random order")
	seedFlag     = flag.Uint64("seed", 0, "seed of the run; default COORDD_TEST_SEED, or a random one")
	faultsFlag   = flag.String("faults", "", "pattern for the names of the faults")
)

const (
	// warmUp is the time before the first fault. A proxy can also cost a lock although nothing fails.
	warmUp = 10 * time.Second
	// calm is the time between two faults, in which holders take new locks.
	calm = 2 * time.Second
)

func TestMain(m *testing.M) {
	faults.Become()
	// Look-ups and dials outlive the clients that have begun them, so goroutines may remain.
	os.Exit(cluster.RunTests(m))
}

// A short run injects faults only into the main deployments.
var (
	mainConfigs  = []hosts.Config{{Balancer: true}, {Secret: true, IPv6: true}}
	otherConfigs = []hosts.Config{{Balancer: true, IPv6: true}, {Secret: true}}
)

// TestStart checks that the other deployments serve. With certificates, a member is rejected if it connects
// from a temporary IPv6 address.
func TestStart(t *testing.T) {
	for _, config := range otherConfigs {
		t.Run(config.String(), func(t *testing.T) {
			t.Parallel()
			if hosts.Isolated(t) {
				must.OK(t, hosts.Deploy(t, config).AwaitService())
			}
		})
	}
}

func TestDeployments(t *testing.T) {
	configs := mainConfigs
	if *durationFlag > 0 {
		configs = slices.Concat(mainConfigs, otherConfigs)
	}
	seed := testenv.SeedOr(t, *seedFlag)
	for i, config := range configs {
		t.Run(config.String(), func(t *testing.T) {
			t.Parallel()
			if hosts.Isolated(t, fmt.Sprint("-seed=", seed), fmt.Sprint("-duration=", *durationFlag), "-faults="+*faultsFlag) {
				t.Logf("make hosts SEED=%d FOR=%v ONLY=%v", seed, *durationFlag, config)
				run(t, config, rand.New(rand.NewPCG(seed, uint64(i))))
			}
		})
	}
}

func run(t *testing.T, config hosts.Config, rng *rand.Rand) {
	all := selectFaults(t, config)
	config.InMemory = true
	d := hosts.Deploy(t, config)
	must.OK(t, d.AwaitService())
	load := hosts.StartLoad(d, rng.Uint64())
	time.Sleep(warmUp)
	if *durationFlag == 0 {
		for _, f := range all {
			if !t.Failed() {
				inject(t, d, f, rng)
			}
		}
	}
	for i := 0; d.Site.Now() < *durationFlag && !t.Failed(); i = (i + 1) % len(all) {
		if i == 0 {
			rng.Shuffle(len(all), func(a, b int) { all[a], all[b] = all[b], all[a] })
		}
		inject(t, d, all[i], rng)
	}
	load.Check()
}

func selectFaults(t *testing.T, config hosts.Config) []hosts.Fault {
	pattern := must.Get(regexp.Compile(*faultsFlag))(t)
	all := slices.DeleteFunc(hosts.Faults(config), func(f hosts.Fault) bool {
		return !pattern.MatchString(f.Name) || f.Extra && *durationFlag == 0
	})
	if len(all) == 0 {
		t.Fatalf("no fault of this run matches -faults %s; some faults need -duration, IPv6 or certificates", pattern)
	}
	return all
}

// inject injects a fault, and checks that service resumes.
func inject(t *testing.T, d *hosts.Deployment, f hosts.Fault, rng *rand.Rand) {
	if err := d.Endure(f, rng); err != nil {
		t.Error(err)
		return
	}
	time.Sleep(calm)
}
