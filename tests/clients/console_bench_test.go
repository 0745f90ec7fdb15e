package clients

import (
	"context"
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
	measure(b, browser, follower, []view{
		{"overview", "overview", "", "[aria-label=Members]", "Works"},
		{"keys", "keys", "", ".row", "sessions/"},
		{"changes", "keys", "", ".changes", "Created"},
		{"1000 folders", "keys?prefix=apps/", "", ".row", "0099/"},
		{"500000 keys in a folder", "keys?prefix=flat/", "", ".row", "0000198"},
		{"changes in that folder, first rows", "keys?prefix=flat/", "", ".changes", "Created"},
		{"changes in that folder, whole page", "keys?prefix=flat/", "", ".detail .more", "Show more"},
		{"value", "keys?key=flat/0500000", "", ".value", "vvv"},
		{"history", "keys?key=flat/0500000&tab=history", "", ".difference", "vvv"},
		{"search, first results", "keys", "99", "[aria-label=Results]", "99"},
		{"search, beginning of the last key", "keys", "sessions/9999", "[aria-label=Results]", "sessions/9999"},
		{"search, progress", "keys", "ions/9999", ".rows :is([role=status] .bar, .hint)", ""},
		{"search, all keys", "keys", "ions/9999", ".hint", "1 of "},
		{"locks", "locks", "", ".queue", "Holder"},
		{"leases", "leases", "", "td", "sessions/"},
		{"users", "users", "", "main", "No roles"},
	})
}

// BenchmarkConsoleHistory is like BenchmarkConsole, with one member and 2,000,000 revisions. They change the
// folder busy/, and the folder quiet/ has changed only before them.
func BenchmarkConsoleHistory(b *testing.B) {
	browser := startChromium(b)
	c := cluster.New(b, 1, "--unsafe-no-fsync")
	s := newStore(b, c)
	for i := range 100 {
		s.put(fmt.Sprint("quiet/", i), "old")
	}
	s.must(s.Delete(s.ctx(), "quiet/0"))
	const writers = 500
	var g errgroup.Group
	for i := range writers {
		g.Go(func() (err error) {
			for n := 0; n < 2_000_000/writers && err == nil; n++ {
				_, err = s.Put(b.Context(), fmt.Sprint("busy/", i), "new")
			}
			return err
		})
	}
	s.must(nil, g.Wait())
	measure(b, browser, c.Members[0], []view{
		{"busy folder", "keys?prefix=busy/", "", ".detail .more", "Show more"},
		{"busy key", "keys?key=busy/1&tab=history", "", ".versions", "Changed"},
		{"quiet key", "keys?key=quiet/1&tab=history", "", ".difference", "old"},
		{"quiet folder, first rows", "keys?prefix=quiet/", "", ".changes", "Created"},
		{"quiet folder, whole page", "keys?prefix=quiet/", "", ".detail .more", "Show more"},
		{"deleted key", "keys?key=quiet/0&tab=history", "", ".versions", "Deleted"},
	})
}

// view is a page with a text for its search. It has appeared when an element of the selector contains text.
type view struct{ name, page, search, selector, text string }

// measure runs a benchmark for each view, at the console of a member.
func measure(b *testing.B, browser context.Context, m *cluster.Member, views []view) {
	console := m.ClientURL + "/console/"
	window := newTab(b, browser, console)
	for _, p := range views {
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
