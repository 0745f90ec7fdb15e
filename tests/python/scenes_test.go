package python

import (
	"context"
	"crypto/rand"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/faults"
	"github.com/coordd/coordd/tests/hosts"
)

// These are indexes of routes. The proxy is nginx, or coordd's gateway if the cluster has a secret.
const (
	direct  = 0
	proxied = 2
)

// run is a set of contenders for one lock.
type run struct {
	t          *testing.T
	d          *hosts.Deployment
	source     string
	prefix     string
	first      int64
	contenders []*contender
	// revoked has the tokens of the holders that could not know in time that their lock was taken away.
	revoked map[int64]bool
}

// newRun starts each kind of contender on both routes, with the Python package in the folder source.
func newRun(t *testing.T, d *hosts.Deployment, source string) *run {
	r := &run{
		t:       t,
		d:       d,
		source:  source,
		prefix:  rand.Text()[:8] + "/",
		revoked: map[int64]bool{},
	}
	r.first = r.mark()
	for _, kind := range []string{threads, asyncio, golang} {
		r.start(kind, direct)
		r.start(kind, proxied)
	}
	r.awaitTurns()
	return r
}

// limited returns a context for calls of the test itself.
func (r *run) limited() context.Context {
	ctx, cancel := context.WithTimeout(r.t.Context(), hosts.ResumeLimit)
	r.t.Cleanup(cancel)
	return ctx
}

// mark writes a key that all watches must see, and returns its revision.
func (r *run) mark() int64 {
	return must.Get(r.d.Routes[direct].Native.Put(r.limited(), r.prefix+"mark", ""))(r.t).GetHeader().GetRevision()
}

func (r *run) living() []*contender {
	return slices.DeleteFunc(slices.Clone(r.contenders), func(c *contender) bool { return c.killed })
}

// await waits for a condition. It fails the test if a contender ends by itself.
func (r *run) await(what string, condition func() bool) {
	r.t.Helper()
	for deadline := time.Now().Add(hosts.ResumeLimit); !condition(); time.Sleep(step) {
		if time.Now().After(deadline) {
			r.t.Fatalf("waited %v for %s", hosts.ResumeLimit, what)
		}
		for _, c := range r.living() {
			select {
			case <-c.ended:
				r.t.Fatalf("%s has crashed", c.name)
			default:
			}
		}
	}
}

// awaitWork waits until a contender has worked after a time, and returns its token.
func (r *run) awaitWork(c *contender, since time.Duration) int64 {
	r.await("work of "+c.name, func() bool { return r.latest(c).to > since })
	return r.latest(c).token
}

// awaitTurns waits until each contender has had the lock again.
func (r *run) awaitTurns() {
	now := monotonic()
	for _, c := range r.living() {
		r.awaitWork(c, now)
	}
}

// awaitSuccessor waits until the holder of a later token has worked for a moment.
func (r *run) awaitSuccessor(token int64) {
	r.await("the next holder", func() bool {
		return slices.ContainsFunc(r.contenders, func(c *contender) bool { return r.latest(c).token > token })
	})
	time.Sleep(3 * step)
}

// scene is a fault that occurs while a contender holds the lock with a token.
type scene struct {
	name   string
	inject func(r *run, holder *contender, token int64)
}

var (
	cutHolder    = scene{"cut off the holder", (*run).cut}
	revokeHolder = scene{"delete the holder's key", (*run).revoke}

	scenes = []scene{
		memberScene(faults.Pause, false),
		cutHolder,
		revokeHolder,
		{"freeze the holder", (*run).freeze},
		{"kill the holder", (*run).crash},
		memberScene(faults.Kill, true),
		memberScene(faults.Isolate, true),
	}
)

// play plays a scene with the contender of a kind on a route.
func (r *run) play(s scene, kind string, route int) {
	living := r.living()
	c := living[slices.IndexFunc(living, func(c *contender) bool { return c.kind == kind && c.route == route })]
	must.OK(r.t, os.WriteFile(c.file("stay"), nil, 0o600))
	token := r.awaitWork(c, monotonic())
	r.d.Logf("%s: %s has token %d", s.name, c.name, token)
	s.inject(r, c, token)
	must.OK(r.t, os.Remove(c.file("stay")))
}

// memberScene returns a scene with a fault of the leader, or of the member that clients try first.
func memberScene(kind faults.Kind, leader bool) scene {
	fault := faults.Fault{
		Kind:    kind,
		For:     ttl / 2,
		Leader:  leader,
		Victims: []int{0},
	}
	return scene{string(kind) + " a member", func(r *run, _ *contender, _ int64) {
		must.OK(r.t, r.d.Site.Run(r.t.Context(), faults.Plan{Processes: []faults.Fault{fault}}))
	}}
}

func (r *run) cut(holder *contender, token int64) {
	fault := faults.Fault{Kind: faults.CutClient, For: time.Hour, Victims: []int{holder.route}}
	ctx, heal := context.WithCancel(r.t.Context())
	healed := make(chan error)
	go func() { healed <- r.d.Site.Run(ctx, faults.Plan{Links: []faults.Fault{fault}}) }()
	defer func() {
		heal()
		must.OK(r.t, <-healed)
	}()
	r.awaitSuccessor(token)
}

// revoke takes the lock from a holder that keeps writing, so that only the fence stops it.
func (r *run) revoke(_ *contender, token int64) {
	r.revoked[token] = true
	route := r.d.Routes[direct]
	for _, kv := range must.Get(route.Etcd.Get(r.limited(), r.prefix+"lock/", clientv3.WithPrefix()))(r.t).Kvs {
		if kv.CreateRevision == token {
			must.Get(route.Native.Delete(r.limited(), string(kv.Key)))(r.t)
		}
	}
	r.awaitSuccessor(token)
}

func (r *run) freeze(holder *contender, token int64) {
	must.OK(r.t, holder.cmd.Process.Signal(syscall.SIGSTOP))
	r.awaitSuccessor(token)
	must.OK(r.t, holder.cmd.Process.Signal(syscall.SIGCONT))
	r.awaitWork(holder, monotonic())
}

func (r *run) crash(holder *contender, token int64) {
	holder.kill()
	r.start(holder.kind, holder.route)
	r.awaitSuccessor(token)
}
