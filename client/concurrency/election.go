package concurrency

import (
	"context"
	"errors"
	"fmt"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
)

// Election chooses one leader among sessions. Candidates wait in a queue as for a [Mutex], and each
// proclaims a value, such as its address. It is the same election as that of the Election service
// and of etcd's clients under the same name. Any number of goroutines may use it.
type Election struct {
	holder
	queue queue
}

// Leader is the leader of an election.
type Leader struct {
	// Key is the owner key of the leader.
	Key string
	// Value is the value that the leader proclaimed last.
	Value string
	// Token is the fencing token, which grows with each leader.
	Token int64
	// Lease is the lease of the leader's session.
	Lease client.LeaseID
}

// NewElection returns the election with a name for a session.
func NewElection(s *Session, name string) *Election {
	q := newQueue(s, name)
	q.election = true
	return &Election{
		holder: holder{s: s, key: q.key},
		queue:  q,
	}
}

// ResumeElection returns the election with a name for a session that already leads it. That is so
// after a restart, when the session uses the lease of the process before ([WithLease]). token is
// the fencing token of the leadership, or 0 for any. ResumeElection returns ErrNoLeader, or
// ErrNotLeader if another session leads or the token differs.
func ResumeElection(ctx context.Context, s *Session, name string, token int64) (*Election, error) {
	e := NewElection(s, name)
	kv, err := e.leader(ctx)
	if err != nil {
		return nil, err
	}
	leader := leaderOf(kv)
	if leader.Key != e.key || token != 0 && leader.Token != token {
		return nil, fmt.Errorf("%w: the leader of %q is %q with token %d", ErrNotLeader, name, leader.Key, leader.Token)
	}
	sl, err := s.reserve(ctx, e.key)
	if err != nil {
		return nil, err
	}
	k := &ownerKey{s: s, slot: sl, key: e.key}
	k.found(kv.CreateRevision, kv.ModRevision)
	e.set(k)
	return e, nil
}

// Campaign proclaims a value and waits until the session leads. A session that already leads only
// proclaims the value. Errors are those of [Mutex.Lock].
func (e *Election) Campaign(ctx context.Context, value string) error {
	return e.campaign(ctx, value, false)
}

// TryCampaign is like Campaign, but returns ErrLocked instead of waiting for another candidate.
func (e *Election) TryCampaign(ctx context.Context, value string) error {
	return e.campaign(ctx, value, true)
}

func (e *Election) campaign(ctx context.Context, value string, try bool) error {
	if err := e.Proclaim(ctx, value); !errors.Is(err, ErrNotLeader) {
		return err
	}
	k, err := e.queue.acquire(ctx, value, try)
	if err != nil {
		return err
	}
	e.set(k)
	return nil
}

// Proclaim sets the value of the leader. It returns ErrNotLeader if the session does not lead,
// together with ErrLost if it led before.
func (e *Election) Proclaim(ctx context.Context, value string) error {
	k := e.current()
	if k == nil {
		return ErrNotLeader
	}
	existed, err := k.put(ctx, value)
	if err != nil || existed {
		return err
	}
	e.forget(k, e.s.slots.release)
	return fmt.Errorf("%w: %w: key %q", ErrNotLeader, ErrLost, k.key)
}

// Resign ends the leadership of the session. It returns nil if the session did not lead or had lost
// the leadership. After an error, call Resign again: it never ends a later leadership.
func (e *Election) Resign(ctx context.Context) error {
	_, err := e.release(ctx, func(ctx context.Context, k *ownerKey) (bool, error) { return k.delete(ctx) })
	return err
}

// IsLeader returns the condition that the session leads, for transactions that only the leader may
// commit.
func (e *Election) IsLeader() client.Cmp { return e.isHolder() }

// WhileLeader returns a context that ends with ctx, or when the leadership is lost or given up; see
// [Mutex.WhileHeld].
func (e *Election) WhileLeader(ctx context.Context) (context.Context, context.CancelFunc) {
	return e.whileHeld(ctx, ErrNotLeader)
}

// Leader returns the current leader, or ErrNoLeader if there is none.
func (e *Election) Leader(ctx context.Context) (Leader, error) {
	kv, err := e.leader(ctx)
	if err != nil {
		return Leader{}, err
	}
	return leaderOf(kv), nil
}

// leader returns the owner key of the leader, or ErrNoLeader.
func (e *Election) leader(ctx context.Context) (*kvpb.KeyValue, error) {
	kv, _, err := leaderKey(ctx, e.s.c, e.queue.prefix, 0)
	if err == nil && kv == nil {
		err = ErrNoLeader
	}
	return kv, err
}

// Observe follows the election like the function [Observe].
func (e *Election) Observe(ctx context.Context) *Observer {
	return newObserver(ctx, e.s.c, e.queue.prefix)
}

func leaderOf(kv *kvpb.KeyValue) Leader {
	return Leader{
		Key:   string(kv.Key),
		Value: string(kv.Value),
		Token: kv.CreateRevision,
		Lease: client.LeaseID(kv.Lease),
	}
}
