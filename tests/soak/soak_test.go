//go:build linux

package soak

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/faults"
	"github.com/coordd/coordd/tests/hosts"
)

var (
	soakFlag     = flag.Bool("soak", false, "run the tests that start a cluster")
	durationFlag = flag.Duration("duration", 0, "duration of the run; 0 means two minutes")
	seedFlag     = flag.Uint64("seed", 0, "seed of the run; default COORDD_TEST_SEED, or a random one")
)

const (
	calm       = 25 * time.Second // the time before each fault
	maxSamples = 480              // bounds the memory of a long run
)

func TestMain(m *testing.M) {
	faults.Become()
	// Look-ups and dials outlive the clients that have begun them, so goroutines may remain.
	os.Exit(cluster.RunTests(m))
}

// TestLeak shows that each gauge notices a leak in a real member.
func TestLeak(t *testing.T) {
	if !isolated(t) {
		return
	}
	d := deploy(t, newArchive(t))
	m := newMonitor(d, time.Minute)
	leaking := newTenants(t, d)
	for range minSamples {
		for range 4 {
			leaking.comeAndStay()
		}
		cluster.Eventually(t, hosts.ResumeLimit, func() error { return m.takeSample(t.Context()) })
	}
	if unsteady := m.unsteady(t); len(unsteady) != len(m.gauges) {
		t.Errorf("only these gauges have noticed the leak: %v", unsteady)
	}
}

func TestSoak(t *testing.T) {
	seed := testenv.SeedOr(t, *seedFlag)
	length := cmp.Or(*durationFlag, 2*time.Minute)
	if !isolated(t, fmt.Sprint("-seed=", seed), fmt.Sprint("-duration=", length)) {
		return
	}
	t.Logf("make soak SEED=%d FOR=%v", seed, length)
	rng := rand.New(rand.NewPCG(seed, 0))
	backup := newArchive(t)
	d := deploy(t, backup)
	survivor := d.Site.Cluster.Members[0]
	pid := survivor.Pid()
	m := newMonitor(d, length)

	// The load needs the whole history, so it cannot wait for the filling, which may outlast the retention.
	load := hosts.StartLoad(d, rng.Uint64())
	fill := newFiller(t, d)
	fill.fillTTLs()
	ring := ringKeeper{filler: fill}
	cluster.Eventually(t, hosts.ResumeLimit, ring.keepFull)
	stopRing := repeat(t, time.Second, func() { _ = ring.keepFull() }) // the next call repeats what a fault has failed
	fill.fillSlots(m)
	fill.fillPasswords()
	fill.fillCredentials()

	visitors := newTenants(t, d)
	stopTenants := repeat(t, time.Second, visitors.comeAndGo)
	stopSamples := repeat(t, max(length/maxSamples, time.Second), func() {
		if m.takeSample(t.Context()) == nil && len(m.samples)%10 == 0 {
			d.Logf("%s has%s", survivor.Name, m.newest())
		}
	})
	injectFaults(t, d, rng, length)
	stopSamples()
	stopTenants()
	stopRing()

	load.Check()
	if t.Failed() {
		return
	}
	visitors.check()
	if survivor.Pid() != pid {
		t.Errorf("%s was restarted, which hides its leaks", survivor.Name)
	}
	if unsteady := m.unsteady(t); len(unsteady) > 0 {
		t.Errorf("these are not steady in %s: %v", survivor.Name, unsteady)
		m.keepEvidence(t)
	}
	backup.checkRestore(t, d, load)
}

// isolated is like hosts.Isolated, but skips the test unless it was asked for.
func isolated(t *testing.T, flags ...string) bool {
	if !*soakFlag {
		t.Skip("run it with make soak")
	}
	return hosts.Isolated(t, append(flags, "-soak")...)
}

// deploy starts the cluster. Its retentions are short, so that a run has many of their cycles.
func deploy(t *testing.T, backup archive) *hosts.Deployment {
	cluster.WithoutSelfChecks(t)
	d := hosts.Deploy(t, hosts.Config{
		Secret:   true,
		InMemory: true,
		Survivor: true,
		Rest:     20 * time.Second,
		Flags: []string{
			"--auto-compaction-retention", "5m",
			"--backup-url", backup.dir,
			"--backup-recipients", backup.recipient,
			"--backup-retention", "20m",
			"--bcrypt-cost", "4",
			"--enable-pprof",
		},
	})
	must.OK(t, d.AwaitService())
	return d
}

func newMonitor(d *hosts.Deployment, length time.Duration) *monitor {
	return &monitor{
		client: d.Routes[0].HTTP,
		url:    d.Site.Cluster.Members[0].ClientURL,
		gauges: gaugesFor(length),
	}
}

// injectFaults injects rounds of all faults, each round in another order.
func injectFaults(t *testing.T, d *hosts.Deployment, rng *rand.Rand, length time.Duration) {
	all := hosts.Faults(d.Config)
	end := d.Site.Now() + length
	for {
		for _, i := range rng.Perm(len(all)) {
			time.Sleep(calm)
			if err := d.Endure(all[i], rng); err != nil {
				t.Error(err)
			}
			if t.Failed() || d.Site.Now() >= end {
				return
			}
		}
	}
}

// repeat calls f on a new goroutine, with a pause before each call. stop waits for the last call.
func repeat(t *testing.T, pause time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var busy sync.WaitGroup
	busy.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(pause):
				f()
			}
		}
	})
	t.Cleanup(busy.Wait)
	return func() {
		cancel()
		busy.Wait()
	}
}
