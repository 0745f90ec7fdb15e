package robustness

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/faults"
	"github.com/coordd/coordd/tests/history"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

var (
	durationFlag = flag.Duration("duration", 0, "duration of the faults in each test; default COORDD_TEST_DURATION, or 20s, or 8s with -short")
	seedFlag     = flag.Uint64("seed", 0, "seed of the run; default COORDD_TEST_SEED, or a random one")
)

func TestMain(m *testing.M) {
	faults.Become()
	cluster.Main(m)
}

// settings returns the duration and the seed of a run.
func settings(t *testing.T) (time.Duration, uint64) {
	t.Helper()
	duration, seed := *durationFlag, *seedFlag
	var err error
	if text := os.Getenv("COORDD_TEST_DURATION"); text != "" && duration == 0 {
		if duration, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
	}
	switch {
	case duration > 0:
	case testing.Short():
		duration = 8 * time.Second
	default:
		duration = 20 * time.Second
	}
	seed = testenv.SeedOr(t, seed)
	t.Logf("go test ./robustness -run '^%s$' -duration %v -seed %d -timeout %v", t.Name(), duration, seed, 2*duration+10*time.Minute)
	return duration, seed
}

const (
	electionTimeout = 500 * time.Millisecond // of the members

	maxTTL = 3 * time.Second // longest TTL of leases
	// leaseLate is how late a lease may end after an undisturbed TTL, as seen by the recorders on a
	// busy machine.
	leaseLate = 8 * time.Second
	// After each epoch, clients switch to other keys, so that histories remain short.
	epoch  = time.Minute
	settle = 60 * time.Second
)

// run is a cluster under faults.
type run struct {
	t        *testing.T
	args     []string // of the members
	seed     uint64
	duration time.Duration
	site     *faults.Site
	plan     faults.Plan
	ledger   *history.Ledger
	contents *contents
	// autoSync is the interval at which new clients replace their endpoints by those of the current members,
	// or 0.
	autoSync time.Duration

	ctx  context.Context // context of the clients
	stop context.CancelFunc
	busy sync.WaitGroup

	watchCtx   context.Context // context of the watches, which continue after the clients have ended
	endWatches context.CancelFunc
	watches    sync.WaitGroup

	mu         sync.Mutex        // guards the fields below
	members    []*cluster.Member // present members of the cluster
	violations []string
	counts     map[string]int
	sessions   []*history.Session // ended, but not checked yet
	compacts   []compaction
}

// newRun starts a cluster. groups are the clients that are cut off together.
func newRun(t *testing.T, groups [][]string, args ...string) *run {
	t.Helper()
	duration, seed := settings(t)
	full := rand.New(rand.NewPCG(seed, 3)).IntN(3)
	args = append([]string{
		"--snapshot-count", "300", "--snapshot-catchup-entries", "100",
		"--heartbeat-interval", "50", "--election-timeout", fmt.Sprint(electionTimeout.Milliseconds()),
	}, args...)
	site := faults.NewSite(t, 3, full, args...)
	site.Groups = groups
	r := &run{t: t, args: args, seed: seed, duration: duration, site: site, members: site.Cluster.Members, ledger: history.NewLedger(), counts: map[string]int{}}
	r.plan = faults.Draw(seed, site.Shape(duration, maxTTL))
	r.ctx, r.stop = context.WithCancel(t.Context())
	r.watchCtx, r.endWatches = context.WithCancel(t.Context())
	r.contents = newContents(site.Cluster.Members, r.violate)
	t.Cleanup(r.report)
	t.Cleanup(func() { r.stop(); r.endWatches(); r.busy.Wait(); r.watches.Wait() })
	return r
}

// rand returns the random source of one client.
func (r *run) rand(stream uint64) *rand.Rand { return rand.New(rand.NewPCG(r.seed, 100+stream)) }

// violate records a violation and ends the run.
func (r *run) violate(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.violations) < 20 {
		r.violations = append(r.violations, fmt.Sprintf("%.3fs: ", r.site.Now().Seconds())+fmt.Sprintf(format, args...))
	}
	r.stop()
	r.endWatches()
}

// check records a violation if err is not nil.
func (r *run) check(err error, what string) {
	if err != nil {
		r.violate("%s: %v", what, err)
	}
}

// failed reports whether there was a violation.
func (r *run) failed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.violations) > 0
}

func (r *run) count(what string, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts[what] += n
}

// report logs the counts. After a failure, it also writes the plan, the faults and the violations
// to files.
func (r *run) report() {
	all, kinds, ended := r.site.Count()
	r.t.Logf("seed %d, %v: %d faults %v, %d members ended by themselves because of failing disks; %d comparisons of hashes; %v",
		r.seed, r.site.Now().Round(time.Second), all, kinds, ended, r.contents.count(), r.counts)
	for i, d := range r.site.Disks {
		if d.Fsyncs("db") == 0 {
			r.t.Errorf("%s never called fsync for its data file", r.site.Cluster.Members[i].Name)
		}
	}
	for _, b := range r.violations {
		r.t.Error(b)
	}
	if !r.t.Failed() {
		return
	}
	var done strings.Builder
	for _, d := range r.site.Done() {
		fmt.Fprintf(&done, "%9.3fs to %9.3fs %v of %v\n", d.From.Seconds(), d.To.Seconds(), d.Fault, d.Names)
	}
	dir := cluster.Artifacts(r.t)
	for name, text := range map[string]string{"plan.txt": r.plan.String(), "faults.txt": done.String(), "violations.txt": strings.Join(r.violations, "\n")} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			r.t.Error(err)
		}
	}
	lines := strings.SplitAfter(done.String(), "\n")
	r.t.Logf("seed %d; the plan, the faults and the histories are in %s; last faults:\n%s", r.seed, dir, strings.Join(lines[max(0, len(lines)-20):], ""))
}

// faults injects the planned faults until the duration is over, and then removes all faults.
func (r *run) faults() {
	ctx, cancel := context.WithTimeout(r.ctx, r.duration)
	defer cancel()
	if err := r.site.Run(ctx, r.plan); err != nil {
		r.violate("%v", err)
	}
	<-ctx.Done()
}

// end ends the clients.
func (r *run) end() {
	r.stop()
	r.busy.Wait()
}

// revive permits new requests after end.
func (r *run) revive() { r.ctx, r.stop = context.WithCancel(r.watchCtx) }

// awaitEmpty waits until no key with one of these prefixes exists, and returns the revision of the
// store.
func (r *run) awaitEmpty(prefixes ...string) (rev int64) {
	c := r.etcd("reader")
	for _, prefix := range prefixes {
		err := cluster.Poll(r.t.Context(), settle, func() error {
			ctx, cancel := context.WithTimeout(r.t.Context(), 5*time.Second)
			defer cancel()
			got, err := c.Get(ctx, prefix, clientv3.WithPrefix())
			if err != nil {
				return err
			}
			if rev = got.Header.Revision; len(got.Kvs) > 0 {
				return fmt.Errorf("%d keys remain, the first is %v", len(got.Kvs), got.Kvs[0])
			}
			return nil
		})
		r.check(err, "all sessions are closed, but keys remain below "+prefix)
	}
	return rev
}

// annotations returns the faults for the pages of histories.
func (r *run) annotations() []porcupine.Annotation {
	var all []porcupine.Annotation
	for _, d := range r.site.Done() {
		all = append(all, porcupine.Annotation{Tag: "faults", Start: int64(d.From), End: int64(max(d.To, d.From)), Description: fmt.Sprint(d.Kind, d.Names), BackgroundColor: "#ffcccc"})
	}
	return all
}

// endpoints returns the client URLs of the members with these indexes, or of all members.
func (r *run) endpoints(members ...int) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return (&cluster.Cluster{Members: r.members}).Endpoints(members...)
}

// etcd returns etcd's client. It is connected through the network under a name, to the members with
// these indexes or to all. It is closed at the end of the test.
func (r *run) etcd(name string, members ...int) *clientv3.Client {
	r.t.Helper()
	c, err := clientv3.New(clientv3.Config{
		Endpoints: r.endpoints(members...), Logger: zap.NewNop(), DialTimeout: 5 * time.Second,
		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 3 * time.Second, AutoSyncInterval: r.autoSync,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(r.site.Network.Dialer(name))},
	})
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = c.Close() })
	return c
}

// native returns the client of package client, connected like that of etcd.
func (r *run) native(name string, members ...int) *client.Client {
	r.t.Helper()
	dial := r.site.Network.Dialer(name)
	opts := []client.Option{client.WithDialer(dialer(dial))}
	if r.autoSync > 0 {
		opts = append(opts, client.WithAutoSync(r.autoSync))
	}
	c, err := client.New(r.endpoints(members...), opts...)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = c.Close() })
	return c
}

// pause waits for a random time up to most. It returns false if the run ends first.
func (r *run) pause(rng *rand.Rand, most time.Duration) bool {
	select {
	case <-r.ctx.Done():
		return false
	case <-time.After(time.Duration(rng.Int64N(int64(most)))):
		return true
	}
}

// epoch returns the index of the current epoch.
func (r *run) epoch() int { return int(r.site.Now() / epoch) }

// dialer converts a dialer for package client.
func dialer(dial func(context.Context, string) (net.Conn, error)) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) }
}
