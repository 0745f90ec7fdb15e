package coorddtest_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/embed/coorddtest"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/secret"
)

func virtual(t *testing.T, f func(*testing.T)) {
	t.Parallel()
	synctest.Test(t, f)
}

func put(t *testing.T, c *client.Client, key string, opts ...client.PutOption) {
	t.Helper()
	_, err := c.Put(testbed.Context(t), key, "v", opts...)
	must.OK(t, err)
}

func exists(t *testing.T, c *client.Client, key string) bool {
	t.Helper()
	r, err := c.Get(testbed.Context(t), key)
	must.OK(t, err)
	return r.Count > 0
}

// hold waits for the lock "job" in the background. The channel gets the context of the holder.
func hold(t *testing.T, c *client.Client) <-chan context.Context {
	held := make(chan context.Context, 1)
	go func() {
		_ = concurrency.WithLock(t.Context(), c, "job", func(ctx context.Context) error {
			held <- ctx
			<-ctx.Done()
			return nil
		})
	}()
	return held
}

func TestDataAndClientsSurviveRestarts(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for _, size := range []int{1, 3} {
		test := func(t *testing.T) {
			cluster := coorddtest.Start(t, size)
			c := cluster.Client()
			put(t, c, "k", client.WithTTL(time.Hour))
			cluster.Restart(cluster.Leader())
			for i := range size {
				cluster.Stop(i)
			}
			for i := range size {
				cluster.Restart(i)
			}
			if !exists(t, c, "k") || !exists(t, cluster.Node(0).Client(), "k") {
				t.Error("the key is gone")
			}
		}
		t.Run(fmt.Sprint("virtual/", size), func(t *testing.T) { virtual(t, test) })
		t.Run(fmt.Sprint("real/", size), func(t *testing.T) { t.Parallel(); test(t) })
	}
}

// With a directory for snapshots, each initial member waits until the others answer.
func TestMembersWithScheduledSnapshotsStart(t *testing.T) {
	virtual(t, func(t *testing.T) {
		cluster := coorddtest.Start(t, 3, func(cfg *embed.Config) { cfg.Backup.Dir = t.TempDir() })
		put(t, cluster.Client(), "k")
	})
}

func TestIsolatedHolderLosesItsLock(t *testing.T) {
	testenv.SkipLong(t)
	virtual(t, func(t *testing.T) {
		cluster := coorddtest.Start(t, 3)
		old, c := cluster.Leader(), cluster.Client()
		first := testbed.Await(t, hold(t, cluster.Node(old).Client()))
		cluster.Isolate(old)
		if cluster.Leader() == old {
			t.Error("the isolated member is the leader")
		}
		if testbed.Await(t, hold(t, c)); first.Err() == nil {
			t.Error("the lock has two holders")
		}
		put(t, c, "k")
		cluster.Restart(old)
		if time.Sleep(10 * time.Second); cluster.Node(old).Leader() != 0 {
			t.Error("the restart has ended the isolation")
		}
		if cluster.Heal(old); !exists(t, cluster.Node(old).Client(), "k") {
			t.Error("the healed member lacks the key")
		}
	})
}

func TestExpire(t *testing.T) {
	virtual(t, func(t *testing.T) {
		cluster := coorddtest.Start(t, 3)
		cluster.Stop(0)
		c := cluster.Client()
		first := testbed.Await(t, hold(t, c))
		waiter := hold(t, c)
		time.Sleep(time.Second)
		cluster.Expire("job")
		testbed.Await(t, first.Done())
		second := testbed.Await(t, waiter)

		session, err := concurrency.NewSession(t.Context(), c)
		must.OK(t, err)
		put(t, c, "k", client.WithLease(session.Lease()))
		if cluster.Expire("k"); exists(t, c, "k") {
			t.Error("the key has outlived its session")
		}
		if testbed.Await(t, session.Done()); second.Err() != nil {
			t.Error("another session has ended, too")
		}
	})
}

// A new cluster raises its format level soon after its start. Tests must not notice that.
func TestNewestFeaturesWorkAtOnce(t *testing.T) {
	virtual(t, func(t *testing.T) {
		cluster := coorddtest.Start(t, 3)
		cluster.Isolate(cluster.Leader())
		put(t, cluster.Node(cluster.Leader()).Client(), "k", client.WithTTL(time.Hour))
	})
}

func TestSecret(t *testing.T) {
	testenv.SkipLong(t)
	virtual(t, func(t *testing.T) {
		shared := secret.New()
		cluster := coorddtest.Start(t, 3, func(cfg *embed.Config) { cfg.Secret = shared })
		cluster.Restart(0)
		held := testbed.Await(t, hold(t, cluster.Node(0).Client()))
		cluster.Expire("job")
		testbed.Await(t, held.Done())
		cluster.Isolate(cluster.Leader())
		put(t, cluster.Node(cluster.Leader()).Client(), "k")
		if _, err := cluster.Client().Get(testbed.Context(t), "k"); !errors.Is(err, errs.ErrUserEmpty) {
			t.Errorf("a read without a login: %v", err)
		}
	})
}

// panicky is a test that panics instead of failing.
type panicky struct{ testing.TB }

func (panicky) Fatal(args ...any)                 { panic(fmt.Sprint(args...)) }
func (panicky) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

func wantPanic(t *testing.T, want string, f func()) {
	t.Helper()
	defer func() {
		if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}()
	f()
}

func TestMisuse(t *testing.T) {
	virtual(t, func(t *testing.T) {
		wantPanic(t, "cannot start 0 members", func() { coorddtest.Start(panicky{t}, 0) })
		for want, change := range map[string]func(*embed.Config){
			"do not change Name":     func(cfg *embed.Config) { cfg.Name = "a" },
			"would stop the clock":   func(cfg *embed.Config) { cfg.ListenClientURLs = []string{"http://127.0.0.1:0"} },
			"cannot start member m0": func(cfg *embed.Config) { cfg.Heartbeat = -1 },
		} {
			wantPanic(t, want, func() { coorddtest.Start(panicky{t}, 3, change) })
		}
		cluster := coorddtest.Start(panicky{t}, 1)
		wantPanic(t, "there is no member 1", func() { cluster.Stop(1) })
		wantPanic(t, "Isolate has no effect", func() { cluster.Isolate(0) })
		put(t, cluster.Client(), "k")
		wantPanic(t, "neither a key with a lease nor a held lock", func() { cluster.Expire("k") })
		cluster.Stop(0)
		wantPanic(t, "call Restart first", func() { cluster.Node(0) })
		wantPanic(t, "call Restart or Heal first", func() { cluster.Expire("k") })
		if _, err := cluster.Dial(t.Context(), "other"); err == nil || !strings.Contains(err.Error(), "m0:2379") {
			t.Errorf("Dial of an unknown endpoint: %v", err)
		}
	})
}

func TestClusterBelongsToItsTest(t *testing.T) {
	t.Parallel()
	var cluster *coorddtest.Cluster
	t.Run("owner", func(t *testing.T) {
		cluster = coorddtest.Start(t, 1)
		synctest.Test(t, func(t *testing.T) { wantPanic(t, "inside synctest.Test", func() { cluster.Client() }) })
	})
	wantPanic(t, "call Start in each test", func() { cluster.Client() })
}

func TestDefinesNoFlags(t *testing.T) {
	flag.VisitAll(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			t.Errorf("the tests of users would have the flag -%s", f.Name)
		}
	})
}
