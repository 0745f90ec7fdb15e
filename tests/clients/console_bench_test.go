package clients

import (
	"fmt"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/tests/cluster"
)

// BenchmarkConsole measures the time from opening an address in a loaded browser until the page shows its
// data. The cluster has three members, 1,000,000 keys and 10,000 leases, and the browser uses a follower.
func BenchmarkConsole(b *testing.B) {
	browser := startChromium(b)
	c := cluster.New(b, 3, "--unsafe-no-fsync", "--election-timeout=5000")
	fill(newStore(b, c))
	follower := c.Members[0]
	if follower == c.Leader(b) {
		follower = c.Members[1]
	}
	console := follower.ClientURL + "/console/"
	window := newTab(b, browser, console)
	for _, p := range []struct{ name, page, search, selector, text string }{
		{"overview", "overview", "", "[aria-label=Members]", "Works"},
		{"keys", "keys", "", ".row", "sessions/"},
		{"changes", "keys", "", ".changes", "Created"},
		{"1000 folders", "keys?prefix=apps/", "", ".row", "0099/"},
		{"500000 keys in a folder", "keys?prefix=flat/", "", ".row", "0000198"},
		{"changes in that folder", "keys?prefix=flat/", "", ".changes", "Created"},
		{"value", "keys?key=flat/0500000", "", ".value", "vvv"},
		{"history", "keys?key=flat/0500000&tab=history", "", ".difference", "vvv"},
		{"search, first results", "keys", "99", "[aria-label=Results]", "99"},
		{"search, all keys", "keys", "sessions/9999", ".hint", "1 of "},
		{"locks", "locks", "", ".queue", "Holder"},
		{"leases", "leases", "", "td", "sessions/"},
		{"users", "users", "", "main", "No roles"},
	} {
		b.Run(p.name, func(b *testing.B) {
			tab := &tab{t: b, ctx: window.ctx}
			var total, slowest time.Duration
			for b.Loop() {
				begin := time.Now()
				tab.until("window.old = true, location.href = %s", fmt.Sprintf("%s?%d#/%s", console, begin.UnixNano(), p.page))
				tab.until("!window.old")
				if p.search != "" {
					tab.fill("[type=search]", p.search)
				}
				tab.see(p.selector, p.text)
				total, slowest = total+time.Since(begin), max(slowest, time.Since(begin))
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(total.Milliseconds())/float64(b.N), "mean-ms")
			b.ReportMetric(float64(slowest.Milliseconds()), "max-ms")
		})
	}
}

// fill writes 1,000,000 keys of 100 bytes, and 10,000 leases with one key each. Ten leases hold a lock.
func fill(s *store) {
	var g errgroup.Group
	g.SetLimit(16)
	ctx, value := s.t.Context(), strings.Repeat("v", 100)
	for first := 0; first < 1_000_000; first += 100 {
		g.Go(func() error {
			var puts []clientv3.Op
			for i := first; i < first+100; i += 2 {
				puts = append(puts, clientv3.OpPut(fmt.Sprintf("flat/%07d", i), value), clientv3.OpPut(fmt.Sprintf("apps/%04d/%07d", i/1000, i+1), value))
			}
			_, err := s.Txn(ctx).Then(puts...).Commit()
			return err
		})
	}
	for i := range 10_000 {
		g.Go(func() error {
			lease, err := s.Grant(ctx, 7200)
			if err == nil {
				_, err = s.Put(ctx, fmt.Sprint("sessions/", i), value, clientv3.WithLease(lease.ID))
			}
			if err == nil && i%1000 == 999 {
				_, err = s.Put(ctx, fmt.Sprintf("locks/%d/%x", i, lease.ID), "", clientv3.WithLease(lease.ID))
			}
			return err
		})
	}
	s.must(nil, g.Wait())
}
