package programs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// limit is the longest time that a step may take, on a busy machine.
const limit = 3 * time.Minute

// The TTLs of the programs' sessions.
const (
	// ShortTTL outlasts the outage, and lets a test wait for the end of the restored sessions.
	ShortTTL = 30 * time.Second
	// LongTTL is the longest TTL of a session. It is for [Scenario.AwaitOverlap], which needs programs that keep their
	// sessions even on a slow machine.
	LongTTL = 10 * time.Minute
)

// Config describes a [Scenario].
type Config struct {
	Disaster Disaster
	TTL      time.Duration
	// RebuildFlags are additional flags of the command rebuild.
	RebuildFlags []string
	// LastMember is the program of the third member, if that runs another release.
	LastMember string
}

// Scenario is a cluster of three members with its programs. It ends with the test.
type Scenario struct {
	Config
	Cluster *cluster.Cluster

	program string // the program under test
	archive string // directory; "" without an archive
	native  *client.Client
	etcd    *clientv3.Client
	parts   []part
	ledger  ledger

	ctx      context.Context // ends the programs
	running  sync.WaitGroup
	release  chan struct{} // closed when the first programs must release their claims
	restored chan struct{} // closed when the restored cluster serves

	destroyed time.Time
	oldFences []Violation
}

// New starts the cluster.
func New(t *testing.T, config Config) *Scenario {
	s := &Scenario{
		Config:   config,
		program:  cluster.Program(t),
		release:  make(chan struct{}),
		restored: make(chan struct{}),
		// The first part resumes at once, so that its writer meets the restored leasing key. The registrations follow
		// the claims, which wait for the end of the restored sessions.
		parts: []part{new(leased), new(finishedJob), shards{}, claims{}, new(registrations), new(longLease)},
	}
	s.startCluster(t)
	s.native = s.Cluster.Native(t)
	// Etcd's client ends a session whose first renewal takes longer than DialTimeout.
	s.etcd = must.Get(clientv3.New(clientv3.Config{Endpoints: s.Cluster.Endpoints(), DialTimeout: limit, Logger: zap.NewNop()}))(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*limit)
	s.ctx = ctx
	t.Cleanup(func() {
		cancel()
		_ = s.etcd.Close() // ends the calls that etcd's package makes without the context of its caller
		s.running.Wait()
	})
	s.ledger.original = must.Get(s.native.Get(ctx, "any"))(t).Header.ClusterId
	return s
}

// Play starts the programs, and goes through the disaster. It returns when all members serve again.
func (s *Scenario) Play(t *testing.T) {
	for _, p := range s.parts {
		p.start(t, s)
	}
	s.Disaster.strike(s, t, must.Get(s.native.Get(s.ctx, "any"))(t).Header.Revision)
}

// handOverAndKill makes the writes that the cluster will lose, and then kills its members.
func (s *Scenario) handOverAndKill(t *testing.T) {
	close(s.release)
	for _, p := range s.parts {
		p.handOver(t, s)
	}
	s.Cluster.Kill()
	s.destroyed = time.Now()
}

// served is called as soon as the restored cluster serves. It tries the fences of all earlier holders, as if they had
// been paused. Only then do the first programs ask again, since that could remove their old keys.
func (s *Scenario) served(t *testing.T) {
	t.Logf("the outage has lasted %v, and the TTL is %v", time.Since(s.destroyed).Round(time.Second), s.TTL)
	s.awaitValue(t, registeredKey, "address")
	spans, _ := s.ledger.read()
	for _, w := range slices.DeleteFunc(spans, func(w span) bool { return w.restored }) {
		var a answer
		s.await(t, func() (err error) {
			a, err = w.write(s.ctx, w.claim+".result")
			return err
		})
		if a.cluster == s.ledger.original {
			t.Fatalf("the restored cluster has the old id %x, so the test cannot tell the two apart", a.cluster)
		}
		if a.passed {
			s.oldFences = append(s.oldFences, Violation{OldFence, w.claim, fmt.Sprintf("that of %s with token %d", w.program, w.token)})
		}
	}
	close(s.restored)
}

// Violations returns the rules that were broken so far.
func (s *Scenario) Violations() []Violation {
	return slices.Concat(s.oldFences, s.ledger.violations(s.destroyed.Add(s.TTL)))
}

// AwaitResumed waits until each program works again. It fails the test at the first violation.
func (s *Scenario) AwaitResumed(t *testing.T) {
	check := func() {
		if all := s.Violations(); len(all) > 0 {
			t.Fatalf("%d violations:\n%s", len(all), lines(all))
		}
	}
	check()
	for _, p := range s.parts {
		p.resume(t, s)
		check()
	}
	t.Logf("all programs have resumed %v after the disaster", time.Since(s.destroyed).Round(time.Second))
}

// AwaitOverlap is the opposite of AwaitResumed, for a cluster that has kept its leases. It waits until the old fences
// of each claim have passed, and until the programs of etcd's package have got their old keys again, and have
// written beside the next holder.
func (s *Scenario) AwaitOverlap(t *testing.T) {
	var want []Violation
	for _, k := range kinds {
		want = append(want, Violation{Rule: OldFence, Claim: k.name})
	}
	for _, name := range []string{etcdMutexName, etcdElectionName} {
		want = append(want, Violation{Rule: Overlap, Claim: name}, Violation{Rule: LowToken, Claim: name})
	}
	s.await(t, func() error {
		got := s.Violations()
		missing := slices.DeleteFunc(slices.Clone(want), func(w Violation) bool {
			return slices.ContainsFunc(got, func(v Violation) bool { return v.Rule == w.Rule && v.Claim == w.Claim })
		})
		return unless(len(missing) == 0, "these violations have not occurred:\n"+lines(missing)+"but only:\n"+lines(got))
	})
}

// SameHash waits until all members have the same hash.
func (s *Scenario) SameHash(t *testing.T) { s.Cluster.SameHash(t, limit) }

func lines(all []Violation) string {
	var b strings.Builder
	for _, v := range all {
		fmt.Fprintln(&b, v)
	}
	return b.String()
}

// launch runs a program until the end of the test. An error before that means that it would need a restart.
func (s *Scenario) launch(t *testing.T, name string, run func(context.Context) error) {
	s.running.Go(func() {
		if err := run(s.ctx); err != nil && s.ctx.Err() == nil {
			t.Errorf("%s has given up: %v", name, err)
		}
	})
}

func (s *Scenario) withTTL() concurrency.SessionOption { return concurrency.WithTTL(s.TTL) }

func (s *Scenario) await(t *testing.T, check func() error) {
	t.Helper()
	cluster.Eventually(t, limit, check)
}

// awaitWrite waits for a fenced write that fulfils a condition. The text names its writer.
func (s *Scenario) awaitWrite(t *testing.T, writer string, condition func(span) bool) {
	t.Helper()
	s.await(t, func() error { return unless(s.ledger.has(condition), "no fenced write of "+writer+" has passed") })
}

func (s *Scenario) awaitValue(t *testing.T, key, want string) {
	t.Helper()
	s.await(t, func() error {
		r, err := s.native.Get(s.ctx, key)
		if err != nil {
			return err
		}
		return unless(len(r.Kvs) == 1 && string(r.Kvs[0].Value) == want, fmt.Sprintf("%s is %v, want the value %q", key, r.Kvs, want))
	})
}

// unless returns an error with a text if ok is false.
func unless(ok bool, text string) error {
	if ok {
		return nil
	}
	return errors.New(text)
}
