package sim

import (
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// The defaults are for make test-long, which runs a few seeds only. make sim sets all of them.
var (
	firstSeed = flag.Uint64("sim.seed", 1, "first seed; 0 takes the current time")
	seeds     = flag.Int("sim.n", 8, "largest number of seeds")
	length    = flag.Duration("sim.length", 30*time.Second, "virtual duration of the phase with faults")
	size      = flag.Int("sim.members", 0, "number of members; 0 lets the seed choose 3 or 5")
	budget    = flag.Duration("sim.budget", 10*time.Second, "real time after which no further seed starts; 0 means no limit")
	goOn      = flag.Bool("sim.goon", false, "continue after a failed seed")
	shrinks   = flag.Int("sim.shrink", 30, "number of runs for shortening the plan of a failed seed")
	atOnce    = flag.Int("sim.parallel", runtime.GOMAXPROCS(0), "number of seeds that run at once, each in a process of its own")
	limit     = flag.Duration("sim.limit", 5*time.Minute, "real time limit for one seed, including the work after a failure")
	drillOnly = flag.Bool("sim.drill", false, "run only the drills of each seed")
	noDrills  = flag.Bool("sim.nodrills", false, "leave out the drills, which take most of a seed's time")
	onlyDrill = flag.String("sim.only", "", "pattern for the names of the drills to run, such as innocent|careless; implies -sim.drill")
	inFolder  = flag.String("sim.in", "", "directory for files; runs only the first seed, in this process, and writes its result to the directory")
	spoil     = flag.String("sim.spoil", "", "misbehaviour for the tests of series, with -sim.in: break, die or hang")
)

func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)   // see process
	debug.SetGCPercent(400) // the live heap is small
	m.Run()
}

// runDir returns a directory of [TempDir], which is removed at the end of the test.
func runDir(t *testing.T) string {
	t.Helper()
	dir, remove, err := TempDir()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(remove)
	return dir
}

// TestSeeds runs clusters under faults, each seed in a process of its own (see series). A failure
// prints the seed, the remaining faults after shrinking, and the events. It also prints the name of
// a file with the history.
func TestSeeds(t *testing.T) {
	if *inFolder != "" {
		runAlone(t, *firstSeed, *inFolder)
		return
	}
	// After an interrupt the summary must still be printed.
	ctx, release := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	defer release()
	s := &series{first: *firstSeed, count: *seeds, budget: *budget, goOn: *goOn, atOnce: *atOnce, limit: *limit, process: process, out: t.Output()}
	s.partial = *onlyDrill != "" || *noDrills
	if s.first == 0 {
		s.first = uint64(time.Now().UnixMilli())
	}
	if !s.run(ctx) {
		t.Fail()
	}
}

// process returns the command that runs one seed. The process has a single P. With more, the
// runtime wakes a thread for each goroutine that becomes ready. That would double the cost of a
// seed, because hardly ever more than one goroutine is ready.
func process(seed uint64, dir string) *exec.Cmd {
	arg := func(name string, value any) string { return fmt.Sprintf("-%s=%v", name, value) }
	cmd := exec.Command(os.Args[0], arg("test.run", "^TestSeeds$"), arg("test.v", true), arg("test.timeout", *limit),
		arg("sim.seed", seed), arg("sim.length", *length), arg("sim.members", *size), arg("sim.shrink", *shrinks),
		arg("sim.limit", *limit), arg("sim.drill", *drillOnly), arg("sim.only", *onlyDrill),
		arg("sim.nodrills", *noDrills), arg("sim.in", dir))
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1")
	return cmd
}

// runAlone runs one seed in this process. It writes the result to a file before it examines a
// failure.
func runAlone(t *testing.T, seed uint64, dir string) {
	// A terminal sends these signals to all processes. The process of the series handles them.
	signal.Ignore(os.Interrupt, syscall.SIGTERM)
	begin := time.Now()
	drilled := runDrills(t, seed, dir)
	r := drilled
	if len(r.Violations) == 0 && !*drillOnly && *onlyDrill == "" {
		r = runSeed(t, dir, Options{Seed: seed, Length: *length, Members: *size, Changes: seed%2 == 0})
		r.Stats.Add(drilled.Stats)
	}
	took := time.Since(begin)
	data, err := json.Marshal(seedResult{r.Stats, len(r.Violations) > 0})
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, resultName), data, 0o600)
	}
	if err != nil {
		t.Error(err)
	}
	if len(drilled.Violations) > 0 {
		t.Error(drilled.Report)
	} else if len(r.Violations) > 0 {
		// Half of the limit remains for slower runs and the pages.
		reportFailure(t, seed, dir, r, min(*shrinks, int(*limit/2/max(took, time.Millisecond))))
	}
}

// runDrills returns the result of the first drill that fails, or of the last one, with the counts of all.
func runDrills(t *testing.T, seed uint64, dir string) *Result {
	r := &Result{}
	if *noDrills {
		return r
	}
	if *spoil != "" { // a short time limit must end runSeed, also on a busy machine
		return r
	}
	for _, drill := range []struct {
		name string
		run  func(uint64, string) *Result
	}{
		{"sickness", Sickness}, {"mistakes", Drill}, {"failover", Failover}, {"catchup", CatchUp}, {"archiving", Archiving},
		{"careless", Careless}, {"latecomers", Latecomers}, {"innocent", Innocent}, {"rebuild", Rebuilding}, {"sessions", Sessions},
		{"orders", Orders}, {"wiped", Wiped}, {"clones", Cloned},
	} {
		if !regexp.MustCompile(*onlyDrill).MatchString(drill.name) {
			continue
		}
		before := r.Stats
		synctest.Test(t, func(*testing.T) { r = drill.run(seed, filepath.Join(dir, drill.name)) })
		if r.Stats.Add(before); len(r.Violations) > 0 {
			break
		}
	}
	return r
}

// runSeed runs one seed in a bubble of virtual time.
func runSeed(t *testing.T, parent string, o Options) (r *Result) {
	t.Helper()
	dir, err := os.MkdirTemp(parent, "run-")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }() // otherwise it is removed with its parent
	o.Dir = dir
	switch *spoil {
	case "die":
		panic("injected")
	case "hang":
		time.Sleep(math.MaxInt64) // without cgo, the runtime would end an empty select as a deadlock
	}
	synctest.Test(t, func(*testing.T) { r, err = Run(o) })
	if err != nil {
		t.Fatal(err)
	}
	r.Linearize(linearizeFor)
	if *spoil == "break" {
		r.add(Violation{0, "injected"})
	}
	return r
}

// reportFailure reports a failed run. It uses up to tries runs to find a shorter plan that also
// fails.
func reportFailure(t *testing.T, seed uint64, dir string, r *Result, tries int) {
	t.Error(r.Report)
	if dir, err := os.MkdirTemp("", "coordd-sim-history-"); err == nil {
		run := filepath.Join(dir, fmt.Sprintf("seed-%d-run.html", seed))
		if err := r.WritePage(run); err != nil {
			t.Error(err)
		}
		t.Logf("page about the run: %s", run)
		page := filepath.Join(dir, fmt.Sprintf("seed-%d.html", seed))
		if r.WriteHTML(page) == nil {
			t.Logf("history of the registers: %s", page)
		}
	}
	small, runs := shrink(r.Plan, tries, func(plan []Fault) bool {
		return len(runSeed(t, dir, Options{Seed: seed, Length: *length, Members: *size, Changes: seed%2 == 0, Plan: plan}).Violations) > 0
	})
	t.Logf("%d of %d faults are enough, found in %d runs:\n%s", len(small), len(r.Plan), runs, describe(small))
}
