package integration

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// startProxy starts a proxy on a free port, and returns its address. stop ends it with SIGTERM, and returns its
// exit code.
func startProxy(t *testing.T, args ...string) (address string, stop func() int) {
	t.Helper()
	cmd := exec.Command(cluster.Program(t), append([]string{"grpc-proxy", "start", "--listen-addr", "127.0.0.1:0"}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	log := must.Get(cmd.StderrPipe())(t)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	read, tail := make(chan struct{}), ""
	stop = sync.OnceValue(func() int {
		_ = cmd.Process.Signal(syscall.SIGTERM) // fails only if it has ended
		<-read
		_ = cmd.Wait() // the exit code is below
		return cmd.ProcessState.ExitCode()
	})
	t.Cleanup(func() {
		if code := stop(); code != 0 || t.Failed() {
			t.Errorf("proxy: exit %d\n%s", code, cluster.Tail(tail, 30))
		}
	})
	ready := make(chan string, 1)
	go func() {
		defer close(read)
		defer close(ready)
		for lines := bufio.NewScanner(log); lines.Scan(); {
			tail += lines.Text() + "\n"
			if _, rest, ok := strings.Cut(lines.Text(), `"msg":"ready to proxy client requests","address":"`); ok {
				address, _, _ := strings.Cut(rest, `"`)
				ready <- address
			}
		}
	}()
	address = <-ready
	if address == "" {
		t.Fatal("the proxy has ended")
	}
	return address, stop
}

// connectTo returns etcd's client for an address.
func connectTo(t *testing.T, address string) *clientv3.Client {
	t.Helper()
	c := must.Get(clientv3.New(clientv3.Config{Endpoints: []string{address}}))(t)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// TestProxySharesWatches checks that 10,000 watches of clients cost the cluster one watch, and that they get every
// event in order although the member that has this watch is killed.
func TestProxySharesWatches(t *testing.T) {
	c := cluster.New(t, 3)
	address, _ := startProxy(t, "--endpoints", strings.Join(c.Endpoints(), ","))
	const clients, each, events = 10, 990, 20 // and 100 of etcd's client, which opens one watch after the other
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	writer := connectTo(t, address)
	var watchers []*client.Watcher
	for range clients {
		one := must.Get(client.New([]string{address}))(t)
		defer one.Close()
		for range each {
			watchers = append(watchers, one.Watch(ctx, "jobs/", client.WithPrefix(), client.WithCreatedNotify()))
		}
	}
	var watches []clientv3.WatchChan
	for range 100 {
		watches = append(watches, writer.Watch(ctx, "jobs/", clientv3.WithPrefix(), clientv3.WithCreatedNotify()))
	}
	for _, w := range watchers {
		if r := must.Get(w.Next(ctx))(t); !r.Created {
			t.Fatalf("not created: %+v", r)
		}
	}
	for _, w := range watches {
		if r := <-w; !r.Created {
			t.Fatalf("not created: %+v", r)
		}
	}
	owner := func() (owner *cluster.Member, err error) {
		total := 0
		for _, m := range c.Members {
			if !m.Running() {
				continue
			}
			n := 0
			for _, series := range m.Metrics(t)["etcd_debugging_mvcc_watcher_total"].GetMetric() {
				n += int(series.GetGauge().GetValue())
			}
			if total += n; n > 0 {
				owner = m
			}
		}
		if total != 1 {
			return nil, fmt.Errorf("the members have %d watches, want 1", total)
		}
		return owner, nil
	}
	victim := must.Get(owner())(t)
	last := int64(0)
	for i := range events {
		if i == events/2 {
			victim.Kill()
		}
		for last = 0; last == 0; { // the killed member may take a put with it, or not
			if r, err := writer.Put(limited(t), "jobs/1", fmt.Sprint(i)); err == nil {
				last = r.Header.Revision
			}
		}
	}
	// read returns the events up to the last write. next returns the next ones, and the revision of the last of them.
	read := func(next func() ([]string, int64)) (all []string) {
		for rev := int64(0); rev < last; {
			var events []string
			events, rev = next()
			all = append(all, events...)
		}
		return all
	}
	etcd := func(w clientv3.WatchChan) func() ([]string, int64) {
		return func() (events []string, rev int64) {
			r := <-w
			if err := r.Err(); err != nil || len(r.Events) == 0 {
				t.Fatalf("%+v, %v", r, err)
			}
			for _, e := range r.Events {
				rev = e.Kv.ModRevision
				events = append(events, fmt.Sprintf("%s@%d", e.Kv.Value, rev))
			}
			return events, rev
		}
	}
	native := func(w *client.Watcher) func() ([]string, int64) {
		return func() (events []string, rev int64) {
			for _, e := range must.Get(w.Next(ctx))(t).Events {
				rev = e.Kv.ModRevision
				events = append(events, fmt.Sprintf("%s@%d", e.Kv.Value, rev))
			}
			return events, rev
		}
	}
	direct := connectTo(t, c.Leader(t).ClientURL)
	want := read(etcd(direct.Watch(ctx, "jobs/", clientv3.WithPrefix(), clientv3.WithRev(1))))
	_ = direct.Close() // so that its watch ends
	check := func(i int, got []string) {
		if !slices.Equal(got, want) {
			t.Fatalf("watch %d: %v, want %v", i, got, want)
		}
	}
	for i, w := range watches {
		check(i, read(etcd(w)))
	}
	for i, w := range watchers {
		check(i, read(native(w)))
	}
	cluster.Eventually(t, cluster.StartLimit, func() error { _, err := owner(); return err })
	cancel()
	cluster.Eventually(t, cluster.StartLimit, func() error {
		if _, err := owner(); err == nil || !strings.Contains(err.Error(), "have 0 watches") {
			return fmt.Errorf("after all clients have ended their watches: %v", err)
		}
		return nil
	})
}
