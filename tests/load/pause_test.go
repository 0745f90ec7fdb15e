package load_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/cluster"
)

const (
	pauseWriters = 32
	// settleTime is the time of load before a member ends, and after its end.
	settleTime = 500 * time.Millisecond
)

// peerTLS is like cluster.New, for members that use TLS among each other.
func peerTLS(t testing.TB, size int, args ...string) *cluster.Cluster {
	c := cluster.PrepareWith(t, size, func(m *cluster.Member) { m.PeerURL = strings.Replace(m.PeerURL, "http", "https", 1) }, append(args, "--peer-auto-tls")...)
	c.Start(t)
	return c
}

// awaitLevel waits until each member has the highest format level that it accepts.
func awaitLevel(t testing.TB, c *cluster.Cluster) {
	t.Helper()
	for _, m := range c.Members {
		cluster.Eventually(t, cluster.StartLimit, func() error {
			all := m.Metrics(t)
			if level, most := all["coordd_format_level"], all["coordd_format_level_max"]; level != nil && level.Metric[0].Gauge.GetValue() < most.Metric[0].Gauge.GetValue() {
				return fmt.Errorf("the format level of %s has not risen", m.Name)
			}
			return nil
		})
	}
}

// The election timeout is longer than the limit of the write, so only a quick election lets it succeed.
func TestQuickElection(t *testing.T) {
	for name, start := range map[string]func(testing.TB, int, ...string) *cluster.Cluster{"plain": cluster.New, "tls": peerTLS} {
		t.Run(name, func(t *testing.T) {
			c := start(t, 3, "--election-timeout=50000")
			awaitLevel(t, c)
			leader := c.Leader(t)
			other := (slices.Index(c.Members, leader) + 1) % 3
			client := c.Etcd(t, other)
			leader.Kill()
			ctx, cancel := context.WithTimeout(t.Context(), 45*time.Second)
			defer cancel()
			if _, err := client.Put(ctx, "k", "v"); err != nil {
				t.Fatal(err)
			}
			cluster.Eventually(t, cluster.StartLimit, func() error {
				m := c.Members[other]
				if m.Metrics(t)["coordd_quick_elections_total"].Metric[0].Counter.GetValue() != 1 || !strings.Contains(m.Log(), "a quick election has replaced the leader") {
					return errors.New("the metric or the log does not show one quick election")
				}
				return nil
			})
		})
	}
}

// putFunc writes a key through a client that knows all members.
type putFunc func(ctx context.Context, key string) error

// BenchmarkPause ends one of three members under load in each iteration, and starts it again. Writers
// repeat a failed put at once. The figures are:
//
//   - pause-ms and max-pause-ms: the median and the maximum of the longest time without any answer
//   - writer-ms: the median of the longest time for which one of the writers got no answer
//   - errors/op: the number of failed puts
//
// With COORDD_BINARY, it measures another release, or etcd.
func BenchmarkPause(b *testing.B) {
	clients := map[string]func(testing.TB, *cluster.Cluster) putFunc{
		"etcd": func(t testing.TB, c *cluster.Cluster) putFunc {
			client := c.Etcd(t)
			return func(ctx context.Context, key string) error { _, err := client.Put(ctx, key, "v"); return err }
		},
		"go": func(t testing.TB, c *cluster.Cluster) putFunc {
			client := c.Native(t)
			return func(ctx context.Context, key string) error { _, err := client.Put(ctx, key, "v"); return err }
		},
	}
	kill, term := (*cluster.Member).Kill, func(m *cluster.Member) { m.Stop() }
	for _, s := range []struct {
		name   string
		start  func(testing.TB, int, ...string) *cluster.Cluster
		end    func(*cluster.Member)
		offset int // of the member that ends, from the leader
	}{
		{"kill-leader", cluster.New, kill, 0}, {"kill-leader-tls", peerTLS, kill, 0}, {"kill-follower", cluster.New, kill, 1},
		{"term-leader", cluster.New, term, 0}, {"term-follower", cluster.New, term, 1},
	} {
		for _, client := range []string{"etcd", "go"} {
			b.Run(s.name+"/"+client, func(b *testing.B) {
				c := s.start(b, 3)
				awaitLevel(b, c)
				var pauses, waits []time.Duration
				failed := 0
				for b.Loop() {
					m := c.Members[(slices.Index(c.Members, c.Leader(b))+s.offset)%3]
					pause, wait, errs := measurePause(b, clients[client](b, c), func() { s.end(m) })
					pauses, waits, failed = append(pauses, pause), append(waits, wait), failed+errs
					m.Restart(b)
				}
				slices.Sort(pauses)
				slices.Sort(waits)
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(1000*pauses[len(pauses)/2].Seconds(), "pause-ms")
				b.ReportMetric(1000*pauses[len(pauses)-1].Seconds(), "max-pause-ms")
				b.ReportMetric(1000*waits[len(waits)/2].Seconds(), "writer-ms")
				b.ReportMetric(float64(failed)/float64(len(pauses)), "errors/op")
			})
		}
	}
}

// measurePause calls end under load. It returns the longest time without an answer to any writer, the
// same for a single writer, and the number of failed puts.
func measurePause(t testing.TB, put putFunc, end func()) (pause, wait time.Duration, failed int) {
	var (
		mu      sync.Mutex // guards answers and failed
		answers [pauseWriters][]time.Time
		writers sync.WaitGroup
	)
	ctx, stop := context.WithCancel(t.Context())
	defer writers.Wait()
	defer stop()
	for i := range answers {
		writers.Go(func() {
			for ctx.Err() == nil {
				err := put(ctx, killKey(i))
				mu.Lock()
				if err == nil {
					answers[i] = append(answers[i], time.Now())
				} else if ctx.Err() == nil {
					failed++
				}
				mu.Unlock()
			}
		})
	}
	settle := func() {
		until := time.Now().Add(settleTime)
		cluster.Eventually(t, putLimit, func() error {
			mu.Lock()
			defer mu.Unlock()
			if slices.ContainsFunc(answers[:], func(a []time.Time) bool { return len(a) == 0 || a[len(a)-1].Before(until) }) {
				return errors.New("a writer gets no answer")
			}
			return nil
		})
	}
	settle()
	from := time.Now()
	end()
	settle()
	stop()
	writers.Wait()
	for _, a := range answers {
		wait = max(wait, longestGap(a, from))
	}
	return longestGap(slices.SortedFunc(slices.Values(slices.Concat(answers[:]...)), time.Time.Compare), from), wait, failed
}

// longestGap returns the longest interval between two successive times that ends after from.
func longestGap(times []time.Time, from time.Time) (gap time.Duration) {
	for i := 1; i < len(times); i++ {
		if times[i].After(from) {
			gap = max(gap, times[i].Sub(times[i-1]))
		}
	}
	return gap
}
