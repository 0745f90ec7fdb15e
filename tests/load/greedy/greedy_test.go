package greedy

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/cluster"
	clientv3 "go.etcd.io/etcd/client/v3"
)

var (
	measure = flag.Bool("measure", false, "run the loads; without it, the test is skipped")
	conns   = flag.Int("conns", 0, "number of greedy connections; 0 = depends on the load")
	calls   = flag.Int("calls", 0, "number of calls on each of them; 0 = depends on the load")
	clients = flag.Int("clients", 0, "number of addresses from which they come; 0 = depends on the load")
	mib     = flag.Int("mib", 4, "size of the range, in MiB")
	value   = flag.Int("value", 10_000, "size of a value in the range, in bytes")
	quiet   = flag.Duration("quiet", time.Second, "time to measure without the load")
	hold    = flag.Duration("hold", 2*time.Second, "duration of a load that does not end by itself")
	limit   = flag.Duration("limit", 3*time.Minute, "time after which other loads are given up")
	memory  = flag.Int("memory", 3000, "anonymous memory of one member, in MB, at which the run ends")
)

func TestMain(m *testing.M) {
	runLoad()
	cluster.Main(m)
}

// The members serve all clients during each load. The measurements are printed, but have no limits:
// they depend on the machine.
func TestGreedyClients(t *testing.T) {
	if !*measure {
		t.Skip("a measurement, which takes minutes: set -measure")
	}
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) { run(t, k) })
	}
}

func run(t *testing.T, k kind) {
	cluster.WithoutSelfChecks(t)
	c := cluster.New(t, 3)
	fillRange(t, c.Etcd(t))
	lease := keepLease(t, c.Etcd(t))
	client := c.Etcd(t)
	puts := start(t, 4, func(ctx context.Context, i int) error {
		_, err := client.Put(ctx, "small/"+strconv.Itoa(i), "value")
		return err
	})
	time.Sleep(*quiet)
	t.Logf("puts without the load: %s", puts.report())
	begin := term(t, c)

	ctx, cancel := context.WithTimeout(t.Context(), k.limit()+time.Minute)
	defer cancel()
	used := watchMemory(ctx, cancel, c)
	l := load{
		Kind: k.name, URLs: c.Endpoints(), Conns: cmp.Or(*conns, k.conns), Calls: cmp.Or(*calls, k.calls), Clients: cmp.Or(*clients, k.clients),
		Size: *mib << 20 / *value * *value, Limit: k.limit(),
	}
	var lists *latencies
	if !k.finite {
		lists = start(t, 1, func(ctx context.Context, _ int) error {
			_, err := client.Get(ctx, rangePrefix, clientv3.WithPrefix())
			return err
		})
	}
	before, at := processorTime(c), time.Now()
	result, err := l.start(ctx)
	took := time.Since(at)
	t.Logf("puts with the load:    %s", puts.report())
	if lists != nil {
		t.Logf("lists with the load:   %s", lists.report())
	}
	cancel()
	t.Logf("%d of %d greedy connections succeeded in %.1f s; failed: %v", result.Finished, l.Conns, took.Seconds(), result.Failed)
	t.Logf("largest member: %d MB; processor time of all members: %.1f s", <-used, (processorTime(c) - before).Seconds())
	t.Logf("lease lost: %t; elections: %d", lease.lost(t), term(t, c)-begin)
	if err != nil || result.Finished < l.Conns {
		t.Errorf("the load has not finished: %v", err)
	}
}

// fillRange writes the range that the readers read.
func fillRange(t *testing.T, c *clientv3.Client) {
	t.Helper()
	data := string(bytes.Repeat([]byte("v"), *value))
	for i := range *mib << 20 / *value {
		if _, err := c.Put(t.Context(), fmt.Sprintf("%s%08d", rangePrefix, i), data); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.Put(t.Context(), singleKey, strings.Repeat("v", 1_000_000)); err != nil {
		t.Fatal(err)
	}
}

// keptLease is a lease that a client keeps alive.
type keptLease struct {
	client *clientv3.Client
	id     clientv3.LeaseID
}

func keepLease(t *testing.T, c *clientv3.Client) keptLease {
	t.Helper()
	granted, err := c.Grant(t.Context(), 5)
	if err != nil {
		t.Fatal(err)
	}
	answers, err := c.KeepAlive(t.Context(), granted.ID)
	if err != nil {
		t.Fatal(err)
	}
	go func() { // ends with the test, or with the lease
		for range answers {
		}
	}()
	return keptLease{c, granted.ID}
}

func (l keptLease) lost(t *testing.T) bool {
	t.Helper()
	left, err := l.client.TimeToLive(t.Context(), l.id)
	if err != nil {
		t.Fatal(err)
	}
	return left.TTL <= 0
}

// latencies are the durations of calls.
type latencies struct {
	mu     sync.Mutex
	took   []time.Duration
	failed map[string]int
}

// start starts n clients that repeat a call until the test ends.
func start(t *testing.T, n int, call func(ctx context.Context, i int) error) *latencies {
	l := &latencies{failed: map[string]int{}}
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(func() { cancel(); wg.Wait() })
	for i := range n {
		wg.Go(func() {
			for ctx.Err() == nil {
				begin := time.Now()
				err := call(ctx, i)
				if ctx.Err() != nil {
					return
				}
				l.add(time.Since(begin), err)
				time.Sleep(5 * time.Millisecond)
			}
		})
	}
	return l
}

func (l *latencies) add(took time.Duration, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.took = append(l.took, took)
	if err != nil {
		l.failed[err.Error()]++
	}
}

// report returns the latencies since the last call.
func (l *latencies) report() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	took, failed := l.took, l.failed
	l.took, l.failed = nil, map[string]int{}
	if len(took) == 0 {
		return "none has finished"
	}
	slices.Sort(took)
	at := func(q float64) float64 {
		return took[int(q*float64(len(took)-1))].Seconds() * 1000
	}
	return fmt.Sprintf("%d, p50 %.1f ms, p99 %.1f ms, longest %.1f ms, failed: %v", len(took), at(0.5), at(0.99), at(1), failed)
}

// watchMemory returns a channel that receives the largest memory of a member, in MB, when ctx ends.
// It calls cancel if a member uses too much.
func watchMemory(ctx context.Context, cancel context.CancelFunc, c *cluster.Cluster) <-chan int {
	result := make(chan int, 1)
	go func() {
		largest := 0
		defer func() { result <- largest }()
		for {
			for _, m := range c.Members {
				largest = max(largest, anonymous(m.Pid()))
			}
			if largest > *memory {
				cancel()
			}
			select {
			case <-ctx.Done():
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()
	return result
}

// anonymous returns the resident memory of a process without files, in MB.
func anonymous(pid int) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(status)) {
		if rest, ok := strings.CutPrefix(line, "RssAnon:"); ok {
			kb, _ := strconv.Atoi(strings.Fields(rest)[0])
			return kb / 1000
		}
	}
	return 0
}

// processorTime returns the processor time of all members.
func processorTime(c *cluster.Cluster) time.Duration {
	ticks := 0
	for _, m := range c.Members {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", m.Pid()))
		if err != nil {
			continue
		}
		_, rest, _ := strings.Cut(string(stat), ") ")
		fields := strings.Fields(rest)
		for _, f := range fields[11:13] { // utime and stime
			n, _ := strconv.Atoi(f)
			ticks += n
		}
	}
	return time.Duration(ticks) * time.Second / 100
}

// term returns the Raft term of the cluster.
func term(t *testing.T, c *cluster.Cluster) uint64 {
	t.Helper()
	client := c.Etcd(t)
	status, err := client.Status(t.Context(), client.Endpoints()[0])
	if err != nil {
		t.Fatal(err)
	}
	return status.RaftTerm
}
