package service

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed/coorddtest"
	"github.com/coordd/coordd/internal/test/must"
)

// lab is a cluster of one member in virtual time.
type lab struct {
	*testing.T
	cluster *coorddtest.Cluster
	c       *client.Client
}

func inLab(t *testing.T, test func(lab)) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coorddtest.Start(t, 1)
		test(lab{t, cluster, cluster.Client()})
	})
}

func (l lab) service(value string) *Service {
	return &Service{
		Client:       l.cluster.Client(),
		Registration: Registration{Key: "web/a", Value: value, TTL: 10},
		CallTimeout:  5 * time.Second,
		Report:       func(event string, err error) { l.Log(value, event, err) },
	}
}

// begin runs f until stop is called.
func (l lab) begin(f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(l.Context())
	var wg sync.WaitGroup
	wg.Go(func() { f(ctx) })
	stop = func() {
		cancel()
		wg.Wait()
	}
	l.Cleanup(stop)
	return stop
}

// want checks the value of the key after a time. It is empty for a missing key.
func (l lab) want(after time.Duration, value string) (kv *kvpb.KeyValue) {
	l.Helper()
	time.Sleep(after)
	if pairs := must.Get(l.c.Get(l.Context(), "web/a"))(l).Kvs; len(pairs) > 0 {
		kv = pairs[0]
	}
	if got := string(kv.GetValue()); got != value {
		l.Fatalf("got %q, want %q", got, value)
	}
	return kv
}

func TestRegistrationReturns(t *testing.T) {
	inLab(t, func(l lab) {
		stop := l.begin((&registrar{Service: l.service("here")}).hold)
		first := l.want(time.Second, "here")

		l.cluster.Stop(0)
		time.Sleep(time.Hour)
		l.cluster.Restart(0)
		if l.want(time.Minute, "here").ModRevision != first.ModRevision {
			l.Error("clients have seen a change after the outage")
		}

		must.Get(l.c.Delete(l.Context(), "web/a"))(l)
		l.want(time.Second, "here")
		l.cluster.Expire("web/a")
		l.want(time.Second, "here")
		stop()
		l.want(0, "")
	})
}

// The second cluster has what a rebuild leaves: the same key and value, under a lease that nobody renews.
func TestNoGapAfterRebuild(t *testing.T) {
	inLab(t, func(old lab) {
		cluster := coorddtest.Start(old.T, 3)
		rebuilt := lab{old.T, cluster, cluster.Client()}
		var current atomic.Pointer[coorddtest.Cluster]
		current.Store(old.cluster)
		s := old.service("here")
		s.Client = old.cluster.Client(client.WithDialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
			return current.Load().Dial(ctx, current.Load().Endpoints()[0])
		}))
		defer old.begin((&registrar{Service: s}).hold)()
		old.want(time.Second, "here")

		must.Get(rebuilt.c.Put(old.Context(), "other", "raises the revision"))(old)
		standIn := client.LeaseID(must.Get(rebuilt.c.Grant(old.Context(), 10))(old).ID)
		must.Get(rebuilt.c.Put(old.Context(), "web/a", "here", client.WithLease(standIn)))(old)
		restored := rebuilt.want(0, "here")
		current.Store(cluster)
		old.cluster.Stop(0)
		if rebuilt.want(time.Minute, "here").CreateRevision != restored.CreateRevision {
			old.Error("the key was missing for a while")
		}
	})
}

func TestNewerInstanceKeepsKey(t *testing.T) {
	inLab(t, func(l lab) {
		old := &registrar{Service: l.service("old")}
		stopOld := l.begin(old.hold)
		l.want(time.Second, "old")
		stopNew := l.begin((&registrar{Service: l.service("new")}).hold)
		taken := l.want(time.Second, "new")

		// The old instance fails its check, and passes it again.
		stopOld()
		l.begin(old.hold)
		if l.want(time.Minute, "new").ModRevision != taken.ModRevision {
			l.Error("the old instance has touched the key")
		}

		stopNew()
		l.want(time.Second, "old")
	})
}

func TestOnlyLastingValidChangesRestart(t *testing.T) {
	inLab(t, func(l lab) {
		put := func(key, value string) { must.Get(l.c.Put(l.Context(), key, value))(l) }
		put("c/a", "1")
		s := l.service("")
		s.Variables.Prefix = "c/"
		s.Restart = true
		env := &environment{changed: make(chan struct{}, 1)}
		defer must.Get(s.followVariables(l.Context(), env))(l)()
		serving, retire := context.WithCancelCause(l.Context())
		running := env.latest()
		l.begin(func(ctx context.Context) { s.awaitChange(ctx, env, running, retire) })
		want := func(cause error) {
			l.Helper()
			if time.Sleep(time.Minute); context.Cause(serving) != cause {
				l.Fatalf("got %v, want %v", context.Cause(serving), cause)
			}
		}

		put("c/a", "1")
		want(nil)
		put("c/a", "2")
		time.Sleep(settleTime / 2)
		put("c/a", "1")
		want(nil)
		put("c/a", "\x00")
		want(nil)
		l.cluster.Restart(0)
		want(nil)
		put("c/a", "3")
		want(errChanged)
	})
}

func TestStaleVariablesAreReported(t *testing.T) {
	inLab(t, func(l lab) {
		for range 10 {
			must.Get(l.c.Put(l.Context(), "c/a", "old"))(l)
		}
		var current atomic.Pointer[coorddtest.Cluster]
		current.Store(l.cluster)
		empty := coorddtest.Start(l.T, 1)
		var reports sync.Map
		s := l.service("")
		s.Client = l.cluster.Client(client.WithDialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			return current.Load().Dial(ctx, address)
		}))
		s.Report = func(event string, _ error) { reports.Store(event, true) }
		s.Variables.Prefix = "c/"
		s.Variables.Export = []string{"B"}
		s.Restart = true
		env := &environment{changed: make(chan struct{}, 1)}
		defer must.Get(s.followVariables(l.Context(), env))(l)()
		want := func(variable string, events ...string) {
			l.Helper()
			if time.Sleep(time.Minute); !slices.Equal(env.latest(), []string{variable}) {
				l.Errorf("got %q, want %q", env.latest(), variable)
			}
			for _, event := range events {
				if _, found := reports.LoadAndDelete(event); !found {
					l.Errorf("got no report %q", event)
				}
			}
		}

		want("KV_A=old", `Warning: no key below "c/" sets the exported variable B`)
		l.cluster.Stop(0)
		want("KV_A=old", cannotFollow)
		current.Store(empty)
		want("KV_A=old", keeping)
		must.Get(empty.Client().Put(l.Context(), "c/a", "new"))(l)
		want("KV_A=new")
		must.Get(empty.Client().Delete(l.Context(), "c/a"))(l)
		want("KV_A=new", keeping)
	})
}
