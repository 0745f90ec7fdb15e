package lock

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	electionpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"google.golang.org/grpc/codes"
)

const (
	noLeader  = "election: no leader"
	notLeader = "election: not leader"
	noField   = `"leader" field must be provided`
)

func campaign(t testing.TB, a target.API, name, value string, id int64) *electionpb.LeaderKey {
	t.Helper()
	r, err := a.Campaign(ctx(t), &electionpb.CampaignRequest{Name: []byte(name), Lease: id, Value: []byte(value)})
	if err != nil {
		t.Fatalf("campaign of %s: %v", value, err)
	}
	return r.Leader
}

// campaignLater campaigns in the background; the result's key is the value.
func campaignLater(c context.Context, a target.API, name, value string, id int64, done chan<- *electionpb.LeaderKey, fail func(error)) {
	go func() {
		r, err := a.Campaign(c, &electionpb.CampaignRequest{Name: []byte(name), Lease: id, Value: []byte(value)})
		if err != nil {
			fail(err)
		}
		done <- r.GetLeader()
	}()
}

func leaderValue(t testing.TB, a target.API, name string) string {
	t.Helper()
	r, err := a.Leader(ctx(t), &electionpb.LeaderRequest{Name: []byte(name)})
	if err != nil {
		t.Fatalf("leader of %s: %v", name, err)
	}
	return string(r.Kv.Value)
}

// The winner's key is name, slash, lease in hex, with its value; the answer names key, lease and
// create revision.
func TestCampaignKeyLayout(t *testing.T) {
	_, a := one(t)
	id := lease(t, a, 60)
	l := campaign(t, a, "e", "v", id)
	if string(l.Name) != "e" || string(l.Key) != fmt.Sprintf("e/%x", id) || l.Lease != id || l.Rev == 0 {
		t.Errorf("leader %v", l)
	}
	r, err := a.Leader(ctx(t), &electionpb.LeaderRequest{Name: []byte("e")})
	if err != nil || string(r.Kv.Key) != string(l.Key) || string(r.Kv.Value) != "v" || r.Kv.CreateRevision != l.Rev || r.Kv.Lease != id || r.Header.GetRevision() == 0 {
		t.Errorf("%v %v", r, err)
	}
}

// Without any candidate there is no leader, and the answer says so.
func TestLeaderOfEmptyElection(t *testing.T) {
	_, a := one(t)
	_, err := a.Leader(ctx(t), &electionpb.LeaderRequest{Name: []byte("e")})
	target.WantStatus(t, "leader", err, codes.Unknown, noLeader)
}

// Campaigning again with the lease that leads returns at once and sets the new value.
func TestCampaignAgainSetsValue(t *testing.T) {
	_, a := one(t)
	id := lease(t, a, 60)
	l1 := campaign(t, a, "e", "one", id)
	l2 := campaign(t, a, "e", "two", id)
	if l1.Rev != l2.Rev || string(l1.Key) != string(l2.Key) {
		t.Errorf("%v then %v", l1, l2)
	}
	if v := leaderValue(t, a, "e"); v != "two" {
		t.Errorf("value %q", v)
	}
}

// A campaign with an unknown lease is refused.
func TestCampaignUnknownLease(t *testing.T) {
	_, a := one(t)
	_, err := a.Campaign(ctx(t), &electionpb.CampaignRequest{Name: []byte("e"), Lease: 999, Value: []byte("v")})
	target.WantStatus(t, "campaign", err, codes.Unknown, leaseGone)
}

// Only the leader proclaims; its proclamation keeps key, lease and create revision.
func TestProclaim(t *testing.T) {
	_, a := one(t)
	id := lease(t, a, 60)
	l := campaign(t, a, "e", "one", id)
	_, err := a.Proclaim(ctx(t), &electionpb.ProclaimRequest{Leader: l, Value: []byte("two")})
	target.Must(t, err)
	r, err := a.Leader(ctx(t), &electionpb.LeaderRequest{Name: []byte("e")})
	if err != nil || string(r.Kv.Value) != "two" || r.Kv.CreateRevision != l.Rev || r.Kv.Lease != id || r.Kv.Version != 2 {
		t.Errorf("%v %v", r, err)
	}
	stale := &electionpb.LeaderKey{Name: l.Name, Key: l.Key, Rev: l.Rev + 1, Lease: l.Lease}
	_, err = a.Proclaim(ctx(t), &electionpb.ProclaimRequest{Leader: stale, Value: []byte("three")})
	target.WantStatus(t, "wrong revision", err, codes.Unknown, notLeader)
	_, err = a.Proclaim(ctx(t), &electionpb.ProclaimRequest{Value: []byte("three")})
	target.WantStatus(t, "no leader field", err, codes.Unknown, noField)
	_, err = a.Resign(ctx(t), &electionpb.ResignRequest{Leader: l})
	target.Must(t, err)
	_, err = a.Proclaim(ctx(t), &electionpb.ProclaimRequest{Leader: l, Value: []byte("three")})
	target.WantStatus(t, "after resigning", err, codes.Unknown, notLeader)
}

// Resigning removes the leader's key and nobody else's; a stale or repeated one is harmless.
func TestResign(t *testing.T) {
	_, a := one(t)
	id := lease(t, a, 60)
	old := campaign(t, a, "e", "old", id)
	_, err := a.Resign(ctx(t), &electionpb.ResignRequest{Leader: old})
	target.Must(t, err)
	campaign(t, a, "e", "new", id) // the same key with a new create revision
	_, err = a.Resign(ctx(t), &electionpb.ResignRequest{Leader: old})
	target.Must(t, err)
	if v := leaderValue(t, a, "e"); v != "new" {
		t.Errorf("leader %q", v)
	}
	_, err = a.Resign(ctx(t), &electionpb.ResignRequest{})
	target.WantStatus(t, "no leader field", err, codes.Unknown, noField)
}

// Candidates win in the order in which they came, by resignation or by loss of the lease.
func TestElectionIsFIFO(t *testing.T) {
	_, a := one(t)
	id := lease(t, a, 60)
	campaign(t, a, "e", "0", id)
	done := make(chan *electionpb.LeaderKey, 5)
	ids := []int64{id}
	for i := range 5 {
		ids = append(ids, lease(t, a, 60))
		campaignLater(target.Ctx(t, time.Minute), a, "e", fmt.Sprint(i+1), ids[i+1], done, func(err error) { t.Error(err) })
		waitQueue(t, a, "e", i+2)
	}
	leader := &electionpb.LeaderKey{}
	for i := range 5 {
		if i%2 == 0 {
			revoke(t, a, ids[i])
		} else if _, err := a.Resign(ctx(t), &electionpb.ResignRequest{Leader: leader}); err != nil {
			t.Fatal(err)
		}
		select {
		case leader = <-done:
		case <-time.After(10 * time.Second):
			t.Fatalf("no winner in turn %d", i)
		}
		if v := leaderValue(t, a, "e"); v != fmt.Sprint(i+1) || leader.GetLease() != ids[i+1] {
			t.Fatalf("turn %d: leader %s %v", i, v, leader)
		}
	}
}

// A candidate that gives up leaves the queue.
func TestCampaignCanceled(t *testing.T) {
	_, a := one(t)
	l := campaign(t, a, "e", "leader", lease(t, a, 60))
	c, cancel := context.WithCancel(ctx(t))
	done := make(chan *electionpb.LeaderKey, 1)
	campaignLater(c, a, "e", "quitter", lease(t, a, 60), done, func(error) {})
	waitQueue(t, a, "e", 2)
	cancel()
	<-done
	waitQueue(t, a, "e", 1)
	_, err := a.Resign(ctx(t), &electionpb.ResignRequest{Leader: l})
	target.Must(t, err)
	_, err = a.Leader(ctx(t), &electionpb.LeaderRequest{Name: []byte("e")})
	target.WantStatus(t, "leader", err, codes.Unknown, noLeader)
}

// observe starts to observe and passes values on.
func observe(t testing.TB, a target.API, name string) <-chan *electionpb.LeaderResponse {
	t.Helper()
	s, err := a.Observe(target.Ctx(t, time.Minute), &electionpb.LeaderRequest{Name: []byte(name)})
	target.Must(t, err)
	c := make(chan *electionpb.LeaderResponse, 1000)
	go func() {
		defer close(c)
		for {
			r, err := s.Recv()
			if err != nil {
				if err != io.EOF && !strings.Contains(err.Error(), "ancel") {
					c <- nil
				}
				return
			}
			c <- r
		}
	}()
	return c
}

func observed(t testing.TB, c <-chan *electionpb.LeaderResponse) *electionpb.LeaderResponse {
	t.Helper()
	select {
	case r := <-c:
		if r == nil {
			t.Fatal("the observer's stream ended")
		}
		return r
	case <-time.After(10 * time.Second):
		t.Fatal("the observer saw nothing for 10 s")
		return nil
	}
}

// An observer gets the present leader, its proclamations and each successor, in order.
func TestObserve(t *testing.T) {
	_, a := one(t)
	l := campaign(t, a, "e", "a1", lease(t, a, 60))
	obs := observe(t, a, "e")
	want := func(v string) {
		t.Helper()
		if r := observed(t, obs); string(r.Kv.Value) != v || r.Header.GetRevision() == 0 {
			t.Fatalf("observed %v, want %s", r, v)
		}
	}
	want("a1")
	_, err := a.Proclaim(ctx(t), &electionpb.ProclaimRequest{Leader: l, Value: []byte("a2")})
	target.Must(t, err)
	want("a2")
	done := make(chan *electionpb.LeaderKey, 1)
	campaignLater(ctx(t), a, "e", "b1", lease(t, a, 60), done, func(err error) { t.Error(err) })
	waitQueue(t, a, "e", 2)
	_, err = a.Resign(ctx(t), &electionpb.ResignRequest{Leader: l})
	target.Must(t, err)
	want("b1")
	l = <-done
	_, err = a.Proclaim(ctx(t), &electionpb.ProclaimRequest{Leader: l, Value: []byte("b2")})
	target.Must(t, err)
	want("b2")
}

// While nobody leads the observer's stream stays open and silent, and Leader says that there is
// none.
func TestObserveWithoutLeader(t *testing.T) {
	_, a := one(t)
	obs := observe(t, a, "e")
	silent := func() {
		t.Helper()
		select {
		case r := <-obs:
			t.Fatalf("observed %v", r)
		case <-time.After(300 * time.Millisecond):
		}
		_, err := a.Leader(ctx(t), &electionpb.LeaderRequest{Name: []byte("e")})
		target.WantStatus(t, "leader", err, codes.Unknown, noLeader)
	}
	silent()
	l := campaign(t, a, "e", "v", lease(t, a, 60))
	if r := observed(t, obs); string(r.Kv.Value) != "v" {
		t.Errorf("observed %v", r)
	}
	_, err := a.Resign(ctx(t), &electionpb.ResignRequest{Leader: l})
	target.Must(t, err)
	silent()
	campaign(t, a, "e", "again", lease(t, a, 60))
	if r := observed(t, obs); string(r.Kv.Value) != "again" {
		t.Errorf("observed %v", r)
	}
}

// An observer never names a candidate that only waits, however fast leaders change.
func TestObserveNamesOnlyLeaders(t *testing.T) {
	_, a := one(t)
	var mu sync.Mutex
	won := map[string]bool{}
	for round := range 8 {
		name := fmt.Sprintf("e%d", round)
		obs := observe(t, a, name)
		var wg sync.WaitGroup
		for i := range 3 {
			id := lease(t, a, 60)
			wg.Go(func() {
				v := fmt.Sprintf("%s-%d", name, i)
				r, err := a.Campaign(ctx(t), &electionpb.CampaignRequest{Name: []byte(name), Lease: id, Value: []byte(v)})
				if err != nil {
					t.Error(err)
					return
				}
				mu.Lock()
				won[v] = true
				mu.Unlock()
				if i != 0 {
					a.Resign(ctx(t), &electionpb.ResignRequest{Leader: r.Leader})
					return
				}
				// Candidate 0 keeps the lead until it has been seen and checked.
				for {
					o := observed(t, obs)
					q := queue(t, a, name)
					mine := string(o.Kv.Key) == string(r.Leader.Key)
					if mine && q[0] != string(o.Kv.Key) {
						t.Errorf("observed %s while %s leads", o.Kv.Key, q[0])
					}
					if !mine && o.Kv.CreateRevision >= r.Leader.Rev {
						t.Errorf("observed %s, which waits behind %s", o.Kv.Key, r.Leader.Key)
					}
					if mine {
						break
					}
				}
				a.Resign(ctx(t), &electionpb.ResignRequest{Leader: r.Leader})
			})
		}
		wg.Wait()
		// What is observed later came later, and each one did win.
		var last int64
		for {
			var o *electionpb.LeaderResponse
			select {
			case o = <-obs:
			case <-time.After(50 * time.Millisecond):
			}
			if o == nil {
				break
			}
			if o.Kv.CreateRevision < last || !won[string(o.Kv.Value)] {
				t.Errorf("observed %s at %d after %d", o.Kv.Value, o.Kv.CreateRevision, last)
			}
			last = o.Kv.CreateRevision
		}
	}
}

// Other keys beside the election's queue are not candidates.
func TestElectionIgnoresNeighbours(t *testing.T) {
	_, a := one(t)
	for _, k := range []string{"e", "e0", "ee/1", "e.", "d/1"} {
		_, err := a.Put(ctx(t), &pb.PutRequest{Key: []byte(k), Value: []byte("x")})
		target.Must(t, err)
	}
	campaign(t, a, "e", "v", lease(t, a, 60))
	if v := leaderValue(t, a, "e"); v != "v" {
		t.Errorf("leader %q", v)
	}
}

// A campaign outlives the death of the cluster's leader.
func TestElectionSurvivesLeaderDeath(t *testing.T) {
	c := target.Three(t)
	leader := c.Leader()
	var rest []target.API
	for _, m := range c.Members {
		if m != leader {
			rest = append(rest, m.API())
		}
	}
	id := lease(t, rest[0], 60)
	campaign(t, rest[0], "e", "one", id)
	obs := observe(t, rest[1], "e")
	if r := observed(t, obs); string(r.Kv.Value) != "one" {
		t.Fatalf("observed %v", r)
	}
	done := make(chan *electionpb.LeaderKey, 1)
	campaignLater(target.Ctx(t, 20*time.Second), rest[1], "e", "two", lease(t, rest[1], 60), done, func(err error) { t.Error(err) })
	waitQueue(t, rest[0], "e", 2)
	select { // the candidate is waiting before its leader dies
	case <-done:
		t.Fatal("two leaders")
	case <-time.After(300 * time.Millisecond):
	}
	leader.Kill()
	c.Leader()
	target.Eventually(t, 10*time.Second, "revoke", func() error {
		_, err := rest[0].LeaseRevoke(target.Ctx(t, 2*time.Second), &pb.LeaseRevokeRequest{ID: id})
		if err != nil && strings.Contains(err.Error(), leaseGone) {
			return nil
		}
		return err
	})
	if r := observed(t, obs); string(r.Kv.Value) != "two" {
		t.Errorf("observed %v", r)
	}
	<-done
}
