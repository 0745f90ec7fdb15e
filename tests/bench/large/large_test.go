package large

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/tests/cluster"
)

var (
	megabytes  = flag.Int("mb", 300, "size of the live data of each member, in millions of bytes")
	valueBytes = flag.Int("value", 100_000, "size of a value, in bytes")
	every      = flag.Int("every", 20, "distance between the keys that are written twice")
)

const (
	mb = 1_000_000
	// stepLimit is the longest time for one step.
	stepLimit = 20 * time.Minute
)

func TestMain(m *testing.M) { cluster.Main(m) }

// run is the state of the benchmark.
type run struct {
	b       *testing.B
	begin   time.Time
	dir     string // for the backup
	keys    int    // number of large values
	quota   string // flag of all members
	cluster *cluster.Cluster
	spare   *cluster.Member    // replaces a follower
	clients []*clientv3.Client // each knows only the member with the same index
	term    uint64             // at the end of the last step
	rows    []string           // of the summary

	mu    sync.Mutex // guards tally
	tally tally
}

// tally is what was observed during one step.
type tally struct {
	step       string
	puts       int // acknowledged
	longestPut time.Duration
	failed     map[string]int // requests, by kind and error
	lostLeases int
	memory     int // largest sample of any member, in bytes
}

// BenchmarkMaintenance fails if a step fails, if the term changes or a lease is lost under the load,
// if a watch misses an event, or if the members differ at the end. It runs all steps in any case.
func BenchmarkMaintenance(b *testing.B) {
	r := newRun(b)
	r.measure("fill", r.fill) // the members are saturated, so an election is no failure
	filled := r.header().Revision
	if b.Failed() {
		return
	}
	stop := r.startLoad(filled)
	defer stop()
	r.step("load alone", func(context.Context) error { return nil })
	r.step("compact", func(ctx context.Context) error { return r.compact(ctx, filled) })
	leader, follower, replaced := r.roles()
	r.step("defragment leader", func(ctx context.Context) error { return r.defragment(ctx, leader) })
	r.step("defragment follower", func(ctx context.Context) error { return r.defragment(ctx, follower) })
	r.step("back up", r.backUp)
	r.step("delete backup", func(context.Context) error { return deleteSlowly(r.dir) })
	r.step("add member", r.addMember)
	if r.cluster.Members[replaced] == r.cluster.Leader(b) { // after an election
		replaced = follower
	}
	old := r.cluster.Members[replaced]
	r.step("remove member", func(ctx context.Context) error { return r.removeMember(ctx, replaced) })
	if !old.Running() {
		r.step("delete old data", func(context.Context) error { return deleteSlowly(old.Dir) })
	}
	stop()
	r.measure("compare hashes", r.compare)
	b.ReportMetric(0, "ns/op")
}

// newRun checks the flags and the free space, and starts the cluster and the monitor.
func newRun(b *testing.B) *run {
	size := *megabytes * mb
	if *valueBytes < 1000 || *valueBytes > mb || size < *valueBytes || *every < 2 {
		b.Fatalf("-value must be between 1000 and %d, -mb at least 1, and -every at least 2", mb)
	}
	r := &run{b: b, begin: time.Now(), dir: b.TempDir(), keys: size / *valueBytes, tally: tally{failed: map[string]int{}}}
	// A leaf has at least two rows, and fills whole pages. To remove a row, bbolt copies up to three others.
	live := size + r.keys*min(*valueBytes/2, 2048)
	file := live + 4*live / *every
	need := 3*file + live + 1000*mb // one copy exists at a time; the rest is for the WALs and the load
	if err := vfs.CheckFree(vfs.OS().Free, r.dir, int64(need)); err != nil {
		b.Fatalf("%v, lower -mb, or set TMPDIR", err)
	}
	r.printf("%d keys of %d bytes; up to %d MB in %s", r.keys, *valueBytes, need/mb, filepath.Dir(r.dir))
	r.quota = fmt.Sprintf("--quota-backend-bytes=%d", 2*file+1000*mb)
	r.cluster, r.spare = cluster.New(b, 3, r.quota), cluster.NewMember(b, "m4")
	r.cluster.AwaitLevel(b)
	for i := range r.cluster.Members {
		r.clients = append(r.clients, r.cluster.Etcd(b, i))
	}
	r.term = r.header().RaftTerm
	var monitor sync.WaitGroup
	all := append(slices.Clone(r.cluster.Members), r.spare)
	monitor.Go(func() { r.monitor(b.Context(), all) })
	b.Cleanup(func() {
		monitor.Wait()
		fmt.Print("\n| step | time, s | puts | longest put, ms | failed requests | new terms | lost leases | memory, MB |\n",
			"|---|--:|--:|--:|--:|--:|--:|--:|\n", strings.Join(r.rows, "\n"), "\n\n")
	})
	return r
}

// printf prints a line at once. Without -v, the log of a benchmark is delayed and cut.
func (r *run) printf(format string, args ...any) {
	fmt.Printf("%5.0f s  %s\n", time.Since(r.begin).Seconds(), fmt.Sprintf(format, args...))
}

// record changes the tally.
func (r *run) record(change func(t *tally)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.tally)
}

// step measures a task under the load.
func (r *run) step(name string, task func(context.Context) error) {
	if t, terms := r.measure(name, task); terms > 0 || t.lostLeases > 0 || t.puts == 0 {
		r.b.Errorf("%s: %d new terms, %d lost leases, %d acknowledged puts", name, terms, t.lostLeases, t.puts)
	}
}

// measure runs a task, and adds its row to the summary. It returns the tally and the number of new
// terms. They include one TTL after the task, in which the leases end that the task has delayed.
func (r *run) measure(name string, task func(context.Context) error) (t tally, terms uint64) {
	r.printf("%s", name)
	r.record(func(t *tally) { t.step = name })
	ctx, cancel := context.WithTimeout(r.b.Context(), stepLimit)
	defer cancel()
	begin := time.Now()
	err := task(ctx)
	took := time.Since(begin)
	if err != nil {
		r.printf("%s failed: %v", name, err)
		r.b.Errorf("%s: %v", name, err)
	}
	time.Sleep(leaseTTL)
	terms = r.newTerms()
	r.record(func(now *tally) { t, *now = *now, tally{failed: map[string]int{}} })
	failed := 0
	for text, n := range t.failed {
		failed += n
		r.printf("%s: %d times %s", name, n, text)
	}
	r.printf("%s: %.1f s, longest put %d ms, %d failed requests, %d new terms, %d lost leases, memory %d MB",
		name, took.Seconds(), t.longestPut.Milliseconds(), failed, terms, t.lostLeases, t.memory/mb)
	r.rows = append(r.rows, fmt.Sprintf("| %s | %.1f | %d | %d | %d | %d | %d | %d |",
		name, took.Seconds(), t.puts, t.longestPut.Milliseconds(), failed, terms, t.lostLeases, t.memory/mb))
	return t, terms
}

// newTerms returns the increase of the Raft term since the last call.
func (r *run) newTerms() uint64 {
	before := r.term
	r.term = r.header().RaftTerm
	return r.term - before
}

// header returns the header of a linearizable read. It tries the members in turn.
func (r *run) header() (h *etcdserverpb.ResponseHeader) {
	tries := 0
	cluster.Eventually(r.b, stepLimit, func() error {
		ctx, cancel := context.WithTimeout(r.b.Context(), requestLimit)
		defer cancel()
		tries++
		got, err := r.clients[tries%len(r.clients)].Get(ctx, "header")
		if err == nil {
			h = got.Header
		}
		return err
	})
	return h
}

// roles returns the indexes of the leader and of the two followers.
func (r *run) roles() (leader, first, second int) {
	leader = slices.Index(r.cluster.Members, r.cluster.Leader(r.b))
	return leader, (leader + 1) % 3, (leader + 2) % 3
}

// monitor samples the memory of the members, and prints the progress, until ctx ends.
func (r *run) monitor(ctx context.Context, members []*cluster.Member) {
	sample, progress := time.Tick(20*time.Millisecond), time.Tick(10*time.Second)
	for {
		select {
		case <-ctx.Done():
			return
		case <-sample:
			for _, m := range members {
				n := anonymous(m.Pid())
				r.record(func(t *tally) { t.memory = max(t.memory, n) })
			}
		case <-progress:
			var line string
			r.record(func(t *tally) {
				line = fmt.Sprintf("  %s: longest put %d ms; MB of data files:", t.step, t.longestPut.Milliseconds())
			})
			for _, m := range members {
				line += fmt.Sprintf(" %d", dataBytes(m)/mb)
			}
			free, _ := vfs.OS().Free(r.dir) // 0 after an error
			r.printf("%s, free: %d", line, free/mb)
		}
	}
}

// dataBytes returns the size of a member's data file, together with a copy or snapshot beside it.
func dataBytes(m *cluster.Member) (size int64) {
	entries, _ := os.ReadDir(filepath.Dir(datadir.Dir{Root: m.Dir}.Data())) // none if the member has no data
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			size += info.Size()
		}
	}
	return size
}

// anonymous returns the resident anonymous memory of a process in bytes, or 0 if it has ended.
func anonymous(pid int) int {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	var kB int
	_, _ = fmt.Sscan(rest, &kB)
	return kB << 10
}
