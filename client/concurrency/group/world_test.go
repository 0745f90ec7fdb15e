package group_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/group"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/embed/coorddtest"
	"github.com/coordd/coordd/internal/test/must"
)

const (
	name   = "app/g"
	prefix = name + ".group/"
	ttl    = concurrency.DefaultTTL
)

// world is a cluster with a group. It records the functions that run, and the reports.
type world struct {
	*coorddtest.Cluster
	t testing.TB
	c *client.Client

	mu      sync.Mutex // guards the fields below, and process.shards
	starts  int
	reports []string
}

// process is one call of Serve.
type process struct {
	shards map[int]bool // that run now
	stop   context.CancelFunc
	done   chan struct{}
	err    error // set before done is closed
}

func newWorld(t testing.TB, members int, configure ...func(*embed.Config)) *world {
	cluster := coorddtest.Start(t, members, configure...)
	return &world{Cluster: cluster, t: t, c: cluster.Node(0).Client()}
}

// virtual runs a test with one member in virtual time.
func virtual(t *testing.T, f func(*testing.T, *world), configure ...func(*embed.Config)) {
	synctest.Test(t, func(t *testing.T) { f(t, newWorld(t, 1, configure...)) })
}

// pass lets virtual time pass.
func pass(d time.Duration) { <-time.After(d) }

func idle(ctx context.Context, _ int) error {
	<-ctx.Done()
	return ctx.Err()
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) group(c *client.Client) *group.Group[string] {
	return group.New[string](c, name, func(err error) {
		w.locked(func() { w.reports = append(w.reports, err.Error()) })
	})
}

// serve starts an instance. All have the same record.
func (w *world) serve(c *client.Client, count int, f func(context.Context, int) error, opts ...concurrency.SessionOption) *process {
	ctx, stop := context.WithCancel(w.t.Context())
	p := &process{shards: map[int]bool{}, stop: stop, done: make(chan struct{})}
	w.t.Cleanup(func() { <-p.done })
	go func() {
		defer close(p.done)
		p.err = w.group(c).Serve(ctx, "same", count, func(ctx context.Context, shard int) error {
			w.locked(func() {
				if p.shards[shard] {
					w.t.Errorf("shard %d runs twice in one instance", shard)
				}
				p.shards[shard] = true
				w.starts++
			})
			defer w.locked(func() { delete(p.shards, shard) })
			return f(ctx, shard)
		}, opts...)
	}()
	return p
}

// uneven returns an error unless the processes run each shard once, in even shares.
func (w *world) uneven(count int, all ...*process) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	var sizes []int
	sum, distinct := 0, map[int]bool{}
	for _, p := range all {
		sizes, sum = append(sizes, len(p.shards)), sum+len(p.shards)
		maps.Copy(distinct, p.shards)
	}
	if sum != count || len(distinct) != count || slices.Max(sizes)-slices.Min(sizes) > 1 {
		return fmt.Errorf("%d of %d shards run, in the shares %v", len(distinct), count, sizes)
	}
	return nil
}

// settle expects even shares after a second. It returns the result of moved.
func (w *world) settle(count int, all ...*process) int {
	w.t.Helper()
	pass(time.Second)
	must.OK(w.t, w.uneven(count, all...))
	return w.moved()
}

// moved returns the number of functions that have started since its last call.
func (w *world) moved() (n int) {
	w.locked(func() { n, w.starts = w.starts, 0 })
	return n
}

func (w *world) revision() int64 {
	r, err := w.c.Get(w.t.Context(), "none")
	must.OK(w.t, err)
	return r.Header.Revision
}

func (w *world) wantNoWrites() {
	w.t.Helper()
	before := w.revision()
	pass(2 * ttl)
	if n := w.revision() - before; n != 0 {
		w.t.Errorf("a settled group has written %d times", n)
	}
}

func (w *world) wantReport(text string) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !strings.Contains(strings.Join(w.reports, "\n"), text) {
		w.t.Errorf("no report has %q: %q", text, w.reports)
	}
}

// instances returns the instances, of which it expects n.
func (w *world) instances(n int) []group.Instance[string] {
	w.t.Helper()
	all, err := w.group(w.c).Instances(w.t.Context())
	if err != nil || len(all) != n {
		w.t.Fatalf("got %v, %v, want %d instances", all, err, n)
	}
	return all
}

// ok checks the error of a call.
func (w *world) ok(_ any, err error) {
	w.t.Helper()
	must.OK(w.t, err)
}
