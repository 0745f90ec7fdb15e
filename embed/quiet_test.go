package embed_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/member"
)

// logged is a cluster in memory with the default settings, whose members share a log.
type logged struct {
	t       *testing.T
	bed     *testbed.Bed
	members []testbed.Member
	configs []*embed.Config
	nodes   []*embed.Node
	logs    *observer.ObservedLogs
}

func newLogged(t *testing.T, size int, join bool) *logged {
	core, logs := observer.New(zap.InfoLevel)
	c := &logged{t: t, bed: testbed.InMemory(t), nodes: make([]*embed.Node, size), logs: logs}
	c.members = c.bed.Cluster(size)
	for _, m := range c.members {
		must.OK(t, m.Listener.Close()) // a member listens only while it runs
		cfg := embed.NewConfig()
		cfg.Name, cfg.Dir, cfg.Logger, cfg.AutoCompactionRetention = m.Name, t.TempDir(), zap.New(core), "1h"
		cfg.AdvertisePeerURLs, cfg.PeerDialer = []string{m.URL}, m.Dial
		must.OK(t, os.Chmod(cfg.Dir, 0o755)) // as mkdir creates it
		if join {
			for _, other := range c.members {
				cfg.Join, cfg.Expect = append(cfg.Join, other.URL), size
			}
		} else {
			cfg.InitialCluster = testbed.InitialCluster(c.members)
		}
		c.configs = append(c.configs, cfg)
	}
	t.Cleanup(func() { c.stop(0, c.all()...) })
	return c
}

func (c *logged) all() []int { return []int{0, 1, 2}[:len(c.nodes)] }

// start starts members with a pause after each, and waits until they are ready.
func (c *logged) start(pause time.Duration, members ...int) {
	var starts sync.WaitGroup
	for _, i := range members {
		c.configs[i].PeerListeners = []net.Listener{c.bed.Listen(c.members[i].Address)}
		starts.Go(func() {
			var err error
			if c.nodes[i], err = embed.Start(context.Background(), c.configs[i]); err == nil {
				err = c.nodes[i].WaitReady(testnode.Context(c.t))
			}
			if err != nil {
				c.t.Error(err)
			}
		})
		time.Sleep(pause)
	}
	if starts.Wait(); c.t.Failed() {
		c.t.FailNow()
	}
}

// stop stops members with a pause after each.
func (c *logged) stop(pause time.Duration, members ...int) {
	for _, i := range members {
		must.OK(c.t, c.nodes[i].Close())
		time.Sleep(pause)
	}
}

func (c *logged) warnings() []observer.LoggedEntry {
	return c.logs.Filter(func(e observer.LoggedEntry) bool { return e.Level >= zap.WarnLevel }).All()
}

// wantNames checks that each id of a member in the log has its name beside it.
func (c *logged) wantNames() {
	names := map[string]string{}
	for i, n := range c.nodes {
		names[member.ID(n.ID()).String()] = c.members[i].Name
	}
	found := 0
	for _, e := range c.logs.All() {
		fields := e.ContextMap()
		for key, value := range fields {
			name := names[fmt.Sprint(value)]
			if name == "" {
				continue
			}
			if found++; fields[strings.TrimSuffix(key, "-id")+"-name"] != name {
				c.t.Errorf("%q lacks the name %s: %v", e.Message, name, fields)
			}
		}
	}
	if found == 0 {
		c.t.Error("the log has no ids")
	}
}

// A first start, a rolling restart, a stop and another start log no warning.
func TestNormalLifeLogsNoWarning(t *testing.T) {
	testenv.SkipLong(t)
	for name, c := range map[string]struct {
		size int
		join bool
	}{"one": {1, false}, "three": {3, false}, "three that join": {3, true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newLogged(t, c.size, c.join)
				cluster.start(2*time.Second, cluster.all()...)
				if c.join {
					if w := cluster.warnings(); len(w) > 0 {
						t.Errorf("warnings: %v", w)
					}
					cluster.logs.TakeAll() // the names of these members were unknown until now
				}
				for _, i := range cluster.all() {
					cluster.stop(10*time.Second, i)
					cluster.start(time.Second, i)
				}
				for _, n := range cluster.nodes { // the last one cannot release its lock
					campaign(t.Context(), n, untilCanceled)
				}
				cluster.stop(2500*time.Millisecond, cluster.all()...)
				cluster.start(2*time.Second, cluster.all()...)
				cluster.stop(0, cluster.all()...)
				for _, e := range cluster.warnings() {
					t.Errorf("%s: %v", e.Message, e.ContextMap())
				}
				cluster.wantNames()
			})
		})
	}
}

// Each of the others warns once of a member that stays away.
func TestAbsentMemberIsAWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogged(t, 3, false)
		c.start(0, c.all()...)
		c.stop(45*time.Second, 2)
		warnings := c.warnings()
		for _, e := range warnings {
			if e.Message != "cannot reach another member" || e.ContextMap()["member-name"] != c.members[2].Name {
				t.Errorf("%s: %v", e.Message, e.ContextMap())
			}
		}
		if len(warnings) != 2 {
			t.Errorf("%d warnings", len(warnings))
		}
	})
}

// Writes cause no lines at the default level, although the member releases its WAL again and again.
func TestBusyMemberIsQuiet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLogged(t, 1, false)
		core, logs := observer.New(zap.DebugLevel)
		c.configs[0].SnapshotCount, c.configs[0].Logger = 5, zap.New(core)
		c.start(5*time.Second, 0)
		logs.TakeAll()
		for range 30 {
			_, err := c.nodes[0].Client().Put(t.Context(), "k", "v")
			must.OK(t, err)
			time.Sleep(50 * time.Millisecond)
		}
		if logs.FilterMessageSnippet("released the WAL").Len() < 2 {
			t.Error("the member has not released its WAL")
		}
		for _, e := range logs.All() {
			if e.Level > zap.DebugLevel {
				t.Errorf("%s: %v", e.Message, e.ContextMap())
			}
		}
	})
}

// If the log has only warnings, as the default has, a first start says after 5 s for whom it waits.
func TestLongStartIsAWarning(t *testing.T) {
	testenv.SkipLong(t)
	for _, join := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := newLogged(t, 3, join)
			core, logs := observer.New(zap.WarnLevel)
			c.configs[0].Logger = zap.New(core)
			c.configs[0].PeerListeners = []net.Listener{c.bed.Listen(c.members[0].Address)}
			started := make(chan error)
			go func() {
				var err error
				c.nodes[0], err = embed.Start(t.Context(), c.configs[0])
				started <- err
			}()
			wantAfter := func(pause time.Duration, n int) {
				t.Helper()
				time.Sleep(pause)
				all := logs.FilterMessage("this member is not ready yet").All()
				if len(all) != n {
					t.Errorf("join is %v: got %v, want %d warnings", join, all, n)
				}
				for _, e := range all {
					reason := fmt.Sprint(e.ContextMap()["reason"])
					for _, absent := range c.members[1:] {
						if !strings.Contains(reason, absent.Address) {
							t.Errorf("join is %v: the reason lacks %s: %s", join, absent.Address, reason)
						}
					}
				}
			}
			wantAfter(4900*time.Millisecond, 0)
			wantAfter(200*time.Millisecond, 1)
			wantAfter(time.Minute, 2)
			c.start(0, 1, 2)
			must.OK(t, <-started)
			must.OK(t, c.nodes[0].WaitReady(t.Context()))
			wantAfter(time.Minute, 2)
		})
	}
}
