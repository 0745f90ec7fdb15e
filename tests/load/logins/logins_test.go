package logins

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/cluster"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

var (
	peer   = flag.String("peer", "", "program of the other server; without it, the test is skipped")
	rounds = flag.Int("rounds", 5, "number of rounds")
	length = flag.Duration("length", 2*time.Second, "duration of each measurement")
)

func TestMain(m *testing.M) {
	flag.Parse()
	cluster.Main(m)
}

// Numbers of clients at the same time.
const (
	loginClients = 32
	putClients   = 64
)

// What is measured.
const (
	logins      = "logins"
	putsWithout = "puts without authentication"
	putsWith    = "puts with authentication"
)

func TestCompare(t *testing.T) {
	if *peer == "" {
		t.Skip("set -peer to the program of another server")
	}
	cluster.WithoutSelfChecks(t)
	own := cluster.New(t, 3)
	other := cluster.PrepareWith(t, 3, func(m *cluster.Member) {
		m.Launch = func(cmd *exec.Cmd) (func(), error) {
			cmd.Path, cmd.Args[0] = *peer, *peer
			return func() {}, nil
		}
	})
	other.Start(t)
	systems := []*cluster.Cluster{own, other}
	for _, c := range systems {
		addUsers(t, c)
	}
	results := map[string][2][]result{} // in each round, of both systems
	for range *rounds {
		for i, c := range systems {
			add := func(what string, clients int, f func(ctx context.Context, n int64) error) {
				r := results[what]
				r[i] = append(r[i], measure(t, c, clients, f))
				results[what] = r
			}
			add(putsWithout, putClients, put(c.Etcd(t)))
			setEnabled(t, c, true)
			user := connect(t, c, "user")
			add(putsWith, putClients, put(user))
			add(logins, loginClients, func(ctx context.Context, _ int64) error {
				_, err := user.Authenticate(ctx, "user", "password")
				return err
			})
			setEnabled(t, c, false)
		}
	}
	for _, what := range []string{logins, putsWithout, putsWith} {
		r := results[what]
		t.Logf("%s: %s/s, the other server %s/s, ratio %s", what, median(r[0], result.rate), median(r[1], result.rate), quotient(r[0], r[1], result.rate))
		t.Logf("%s: %s µs of processor time each, the other server %s µs, ratio %s", what, median(r[0], result.micros), median(r[1], result.micros), quotient(r[0], r[1], result.micros))
	}
	for i, name := range []string{"this server", "the other server"} {
		with, without := results[putsWith][i], results[putsWithout][i]
		t.Logf("%s, puts with authentication / without: rate %s, processor time %s", name, quotient(with, without, result.rate), quotient(with, without, result.micros))
	}
}

// addUsers adds the user root, and a user "user" who may write all keys.
func addUsers(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	ctx, cl := t.Context(), c.Etcd(t)
	for _, step := range []func() error{
		func() error { _, err := cl.UserAdd(ctx, "root", "password"); return err },
		func() error { _, err := cl.RoleAdd(ctx, "root"); return err },
		func() error { _, err := cl.UserGrantRole(ctx, "root", "root"); return err },
		func() error { _, err := cl.UserAdd(ctx, "user", "password"); return err },
		func() error { _, err := cl.RoleAdd(ctx, "writer"); return err },
		func() error {
			_, err := cl.RoleGrantPermission(ctx, "writer", "\x00", "\x00", clientv3.PermissionType(clientv3.PermReadWrite))
			return err
		},
		func() error { _, err := cl.UserGrantRole(ctx, "user", "writer"); return err },
	} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
}

// setEnabled switches authentication on or off.
func setEnabled(t *testing.T, c *cluster.Cluster, enabled bool) {
	t.Helper()
	var err error
	if enabled {
		_, err = c.Etcd(t).AuthEnable(t.Context())
	} else {
		_, err = connect(t, c, "root").AuthDisable(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// connect returns a client of a user.
func connect(t *testing.T, c *cluster.Cluster, user string) *clientv3.Client {
	t.Helper()
	cl, err := clientv3.New(clientv3.Config{
		Endpoints: c.Endpoints(), Username: user, Password: "password", DialTimeout: 30 * time.Second, Logger: zap.NewNop(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() }) // nothing depends on it
	return cl
}

// put returns a function that writes one of 10,000 keys.
func put(cl *clientv3.Client) func(ctx context.Context, n int64) error {
	value := string(make([]byte, 256))
	return func(ctx context.Context, n int64) error {
		_, err := cl.Put(ctx, "key"+strconv.FormatInt(n%10_000, 10), value)
		return err
	}
}

// result is the result of one measurement.
type result struct {
	calls   float64
	elapsed time.Duration
	cpu     time.Duration // of all members
}

func (r result) rate() float64   { return r.calls / r.elapsed.Seconds() }
func (r result) micros() float64 { return float64(r.cpu.Microseconds()) / r.calls }

// measure calls f from a number of goroutines for a while.
func measure(t *testing.T, c *cluster.Cluster, clients int, f func(ctx context.Context, n int64) error) result {
	t.Helper()
	if err := f(t.Context(), 0); err != nil { // connects
		t.Fatal(err)
	}
	var calls atomic.Int64
	var wait sync.WaitGroup
	before, start := processorTime(t, c), time.Now()
	for range clients {
		wait.Go(func() {
			for time.Since(start) < *length {
				if err := f(t.Context(), calls.Add(1)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wait.Wait()
	return result{calls: float64(calls.Load()), elapsed: time.Since(start), cpu: processorTime(t, c) - before}
}

// processorTime returns the processor time that the members have used.
func processorTime(t *testing.T, c *cluster.Cluster) (sum time.Duration) {
	t.Helper()
	for _, m := range c.Members {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", m.Pid()))
		if err != nil {
			t.Fatal(err)
		}
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		for _, field := range fields[11:13] { // user and system time, in hundredths of a second
			ticks, err := strconv.Atoi(field)
			if err != nil {
				t.Fatal(err)
			}
			sum += time.Duration(ticks) * 10 * time.Millisecond
		}
	}
	return sum
}

func median(results []result, figure func(result) float64) string {
	values := make([]float64, len(results))
	for i, r := range results {
		values[i] = figure(r)
	}
	slices.Sort(values)
	return fmt.Sprintf("%.0f", values[len(values)/2])
}

// quotient returns the median of a/b within the rounds, with the smallest and the largest.
func quotient(a, b []result, figure func(result) float64) string {
	q := make([]float64, len(a))
	for i := range a {
		q[i] = figure(a[i]) / figure(b[i])
	}
	slices.Sort(q)
	return fmt.Sprintf("%.2f (%.2f–%.2f)", q[len(q)/2], q[0], q[len(q)-1])
}
