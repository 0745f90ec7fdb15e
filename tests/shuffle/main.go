// Shuffle repeats the quick tests in random orders, to find tests that fail by chance or depend on each other.
//
// Usage:
//
//	make shuffle [ROUNDS=n] [SEED=n] [LOAD=idle|busy] [PACKAGES=patterns] [ONLY=pattern]
//
// It compiles the tests of each package once. A round runs all of them with one seed, first on the idle machine and
// then on a busy one. The seed sets the order of the tests, and is also the seed of the random tests.
//
// The load is two spinning threads for each CPU. They belong to this process, so they cannot outlive it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// options are the settings of a run.
type options struct {
	goTool   string
	root     string   // the directory in which the patterns are resolved
	patterns []string // the packages
	only     string   // a pattern for the names of the tests
	rounds   int
	seed     int64  // of the first round
	load     string // "idle", "busy", or "" for both
	jobs     int    // packages that run at once, and tests of each
	logs     string // the directory for the output of failed tests
}

func main() {
	var o options
	flag.StringVar(&o.goTool, "go", "go", "the go command")
	flag.StringVar(&o.root, "root", "..", "the root of the repository")
	flag.StringVar(&o.only, "only", ".", "pattern for the names of the tests")
	flag.IntVar(&o.rounds, "rounds", 1, "number of rounds")
	flag.Int64Var(&o.seed, "seed", 0, "seed of the first round; 0 means a random one")
	flag.StringVar(&o.load, "load", "", "idle or busy; the default is both")
	flag.IntVar(&o.jobs, "jobs", 4, "number of packages that run at once, and of tests in each")
	flag.StringVar(&o.logs, "logs", "../bin/shuffle", "directory for the output of failed tests")
	flag.Parse()
	o.patterns = flag.Args()
	if o.seed == 0 {
		o.seed = 1 + rand.Int64N(1e9)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "shuffle:", err)
		os.Exit(1)
	}
}

// run runs all rounds, also after a failure, and returns an error unless all tests have passed.
func run(ctx context.Context, o options, out io.Writer) error {
	loads := map[string][]string{"": {"idle", "busy"}, "idle": {"idle"}, "busy": {"busy"}}[o.load]
	if loads == nil {
		return fmt.Errorf("the load is %q, but must be idle or busy", o.load)
	}
	if o.rounds < 1 || o.jobs < 1 {
		return errors.New("the numbers of rounds and jobs must be at least 1")
	}
	binaries, err := os.MkdirTemp("", "coordd-shuffle-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(binaries)
	fmt.Fprintln(out, "compiling the tests")
	suites, err := compile(ctx, o, binaries)
	if err != nil {
		return err
	}
	failed := 0
	for i := range o.rounds {
		for _, load := range loads {
			p := pass{options: o, seed: o.seed + int64(i), load: load, out: out}
			start := time.Now()
			failures := p.run(ctx, suites)
			if ctx.Err() != nil {
				return fmt.Errorf("interrupted in round %d, after %d failures", i+1, failed+failures)
			}
			fmt.Fprintf(out, "round %d of %d, %s, seed %d: %d of %d packages have passed in %v\n",
				i+1, o.rounds, load, p.seed, len(suites)-failures, len(suites), time.Since(start).Round(time.Second))
			failed += failures
		}
	}
	if failed > 0 {
		return fmt.Errorf("%d runs of a package have failed", failed)
	}
	return nil
}

// spin keeps all CPUs busy until stop is called.
func spin() (stop func()) {
	threads := 2 * runtime.NumCPU()
	before := runtime.GOMAXPROCS(threads + 1)
	ctx, cancel := context.WithCancel(context.Background())
	var spinning sync.WaitGroup
	for range threads {
		spinning.Go(func() {
			for ctx.Err() == nil {
			}
		})
	}
	return func() {
		cancel()
		spinning.Wait()
		runtime.GOMAXPROCS(before)
	}
}
