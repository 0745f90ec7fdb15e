package damage

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

var (
	faultsFlag   = flag.Int("faults", 0, "number of faults; 0 is a short run")
	firstFlag    = flag.Int("first", 0, "number of the first fault")
	seedFlag     = flag.Uint64("seed", 0, "seed of the run; default COORDD_TEST_SEED, or a random one")
	clustersFlag = flag.Int("clusters", 6, "number of clusters that run side by side")
	limitFlag    = flag.Duration("limit", time.Minute, "time in which a member of three must serve again")
	membersFlag  = flag.Int("members", 0, "only clusters of this size: 1 or 3")
	kindFlag     = flag.String("kind", "", "only this harm: bit, zero, earlier or cut")
	fileFlag     = flag.String("file", "", "only these files: data, index, wal or state")
	partFlag     = flag.String("part", "", "with -file, only parts whose name contains this text, such as value or branch")
	momentFlag   = flag.String("moment", "", "only members in this state: running, stopped or killed")
)

var (
	kinds   = []string{"bit", "bit", "zero", "earlier", "cut"}
	moments = []string{"running", "running", "stopped", "killed"}
	// The files of small and of large stores. Only a large one has a saved index.
	smallFiles = []string{"data", "data", "data", "data", "data", "data", "data", "wal", "wal", "state"}
	largeFiles = []string{"index", "index", "data"}
)

const (
	// series is the number of successive faults that share a cluster.
	series = 5
	// A short run has shortFaults faults, but begins none after shortTime.
	shortFaults = 60
	shortTime   = 25 * time.Second
)

func TestMain(m *testing.M) { cluster.Main(m) }

// plan describes a fault and its cluster.
type plan struct {
	seed               uint64
	number, members    int
	large, shortWAL    bool
	kind, file, moment string
}

func newPlan(seed uint64, number int) plan {
	rng, n := rand.New(rand.NewPCG(seed, uint64(number))), number/series
	p := plan{seed: seed, number: number, members: cmp.Or(*membersFlag, 1+n%2*2), shortWAL: n%3 == 0}
	p.large = *fileFlag == "index" || n%21 == 2 && (*fileFlag == "" || *fileFlag == "data")
	files := smallFiles
	if p.large {
		files = largeFiles
	}
	p.kind, p.file, p.moment = cmp.Or(*kindFlag, pick(rng, kinds)), cmp.Or(*fileFlag, pick(rng, files)), cmp.Or(*momentFlag, pick(rng, moments))
	return p
}

// command returns the command that repeats the faults from first up to p.
func (p plan) command(first int) string {
	s := fmt.Sprintf("go test ./damage -v -seed %d -first %d -faults %d", p.seed, first, p.number-first+1)
	flag.Visit(func(f *flag.Flag) {
		if slices.Contains([]string{"members", "kind", "file", "part", "moment", "limit"}, f.Name) {
			s += fmt.Sprintf(" -%s '%s'", f.Name, f.Value)
		}
	})
	return s
}

func TestCampaign(t *testing.T) {
	if *kindFlag != "" && !slices.Contains(kinds, *kindFlag) || *momentFlag != "" && !slices.Contains(moments, *momentFlag) ||
		*fileFlag != "" && !slices.Contains(slices.Concat(smallFiles, largeFiles), *fileFlag) ||
		!slices.Contains([]int{0, 1, 3}, *membersFlag) || *clustersFlag < 1 {
		t.Fatal("invalid value of -kind, -moment, -file, -members or -clusters; see -args -help")
	}
	// The self-checks read all rows at each start, so they would find damage that a member in production overlooks.
	cluster.WithoutSelfChecks(t)
	seed, began := testenv.SeedOr(t, *seedFlag), time.Now()
	end := *firstFlag + cmp.Or(*faultsFlag, shortFaults)
	inTime := func() bool { return *faultsFlag > 0 || time.Since(began) < shortTime }
	results := &table{counts: map[string]map[string]int{}}
	var group errgroup.Group
	group.SetLimit(*clustersFlag)
	for first := *firstFlag; first < end; first += series - first%series {
		group.Go(func() error {
			for next, end := first, min(end, first+series-first%series); next < end && inTime(); {
				first := next
				next++ // also if the cluster does not start
				t.Run(fmt.Sprint(first), func(t *testing.T) {
					s := newSite(t, newPlan(seed, first))
					for runFault(t, s, newPlan(seed, next-1), first, results) && next < end && inTime() {
						next++
					}
				})
			}
			return nil
		})
	}
	_ = group.Wait() // the subtests report the errors
	t.Logf("%d faults in %v\n%s", results.total, time.Since(began).Round(time.Second), results)
}

// runFault carries out a fault, and reports whether the cluster is fit for another one. The cluster has had the
// faults from first on.
func runFault(t *testing.T, s *site, p plan, first int, results *table) bool {
	began := time.Now()
	outcome, err := s.run(p)
	results.add(fmt.Sprintf("%d\t%s\t%s", p.members, p.file, cmp.Or(s.focus.kind, p.kind)), outcome)
	what := fmt.Sprintf("fault %d, %s of %d, %s: %v", p.number, s.victim.Name, p.members, p.moment, s.focus)
	if err == nil {
		t.Logf("%s: %s after %v", what, outcome, time.Since(began).Round(10*time.Millisecond))
		return outcome != failing && outcome != stopped
	}
	v := violation{kind: "error of the test"}
	errors.As(err, &v)
	t.Errorf("%s: seed %d, %s\n%v\nrepeat it alone:     %s\nor with its cluster: %s", strings.ToUpper(v.kind), p.seed, what, err, p.command(p.number), p.command(first))
	return false
}

// table counts outcomes.
type table struct {
	mu     sync.Mutex
	total  int
	counts map[string]map[string]int // by row and outcome
}

const allRows = "all\t\t"

func (t *table) add(row, outcome string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.total++
	for _, row := range []string{row, allRows} {
		if t.counts[row] == nil {
			t.counts[row] = map[string]int{}
		}
		t.counts[row][outcome]++
	}
}

func (t *table) String() string {
	outcomes := []string{served, repaired, returned, failing, stopped, lostEnd, broken}
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "members\tfile\tharm\t%s", strings.Join(outcomes, "\t"))
	for _, row := range slices.Sorted(maps.Keys(t.counts)) {
		fmt.Fprint(w, "\n", row)
		for _, outcome := range outcomes {
			fmt.Fprint(w, "\t", t.counts[row][outcome])
		}
	}
	_ = w.Flush() // a Builder does not fail
	return text.String()
}
