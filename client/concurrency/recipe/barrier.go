package recipe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/internal/attempt"
	"github.com/coordd/coordd/pkg/clock"
)

// Errors of this package. Test for them with errors.Is.
var (
	// ErrClosed is returned by Close if the barrier is closed.
	ErrClosed = errors.New("recipe: barrier is closed already")
	// ErrFull is returned by Enter if enough other sessions have entered.
	ErrFull = errors.New("recipe: double barrier is full")
	// ErrOutside is returned by Leave if the session has not entered or has ended.
	ErrOutside = errors.New("recipe: session is not in the double barrier")
)

// cleanupTime bounds the work after the caller's context has ended.
const cleanupTime = 5 * time.Second

// mostConditions is the number of sessions whose presence is a condition of the start of a round.
// It is below the limit of servers for one transaction.
const mostConditions = 100

// lookPause is the time after which a session that waits for the end of a round looks for sessions that have ended.
const lookPause = time.Second

// Barrier blocks waiters until it is open.
type Barrier struct {
	c   *client.Client
	key string
}

// NewBarrier returns the barrier with a key.
func NewBarrier(c *client.Client, key string) *Barrier { return &Barrier{c, key} }

// Close closes the barrier, or returns ErrClosed if it is closed. With client.WithLease, the
// barrier opens when the lease ends.
func (b *Barrier) Close(ctx context.Context, opts ...client.PutOption) error {
	id := fmt.Sprintf("%016x", rand.Uint64()) // tells this Close from others
	a := attempt.New(b.c, b.key, []string{b.key + ".attempts", ""})
	r, err := a.Create(ctx, client.OpTxn(nil, []client.Op{client.OpPut(b.key, id, opts...)}, nil))
	if err != nil && a.Pending() {
		// The barrier must not close later, when it may have been opened.
		out, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
		defer cancel()
		existing, settleErr := a.Settle(out)
		if settleErr != nil {
			return err
		}
		if existing == nil {
			return context.Cause(ctx)
		}
		r.Existing = existing
		err = nil
	}
	if err != nil {
		return causeOr(ctx, err)
	}
	if r.Existing != nil && string(r.Existing.Value) != id {
		return fmt.Errorf("%w: key %q", ErrClosed, b.key)
	}
	return nil
}

// Open opens the barrier. It does nothing if the barrier is open.
func (b *Barrier) Open(ctx context.Context) error {
	r, err := b.c.Get(ctx, b.key, client.WithKeysOnly())
	if err != nil {
		return causeOr(ctx, err)
	}
	if len(r.Kvs) == 0 {
		return nil
	}
	// A late request must not open a barrier that was closed again.
	_, _, err = attempt.Repeat(ctx, func() (*rpcpb.TxnResponse, error) {
		return b.c.Txn(ctx).If(client.CreateRevision(b.key).Equal(r.Kvs[0].CreateRevision)).Then(client.OpDelete(b.key)).Commit()
	})
	return err
}

// Wait waits until the barrier is open.
func (b *Barrier) Wait(ctx context.Context) error {
	for {
		r, err := b.c.Get(ctx, b.key)
		if err != nil {
			return causeOr(ctx, err)
		}
		if len(r.Kvs) == 0 {
			return nil
		}
		if err := waitChange(ctx, b.c, b.key, r.Header.Revision, client.WithoutPuts()); err != nil {
			return err
		}
	}
}

// DoubleBarrier makes a number of sessions enter together and leave together, any number of times.
type DoubleBarrier struct {
	s     *concurrency.Session
	c     *client.Client
	name  string
	count int64
	// key is the key of this session among the waiters.
	key string
}

// NewDoubleBarrier returns the double barrier with a name for a session. All sessions must use the
// same count, at least 1.
func NewDoubleBarrier(s *concurrency.Session, name string, count int) *DoubleBarrier {
	return &DoubleBarrier{
		s:     s,
		c:     s.Client(),
		name:  name,
		count: max(int64(count), 1),
		key:   fmt.Sprintf("%s%x", waiters(name), int64(s.Lease())),
	}
}

func waiters(name string) string { return name + "/waiters/" }
func ready(name string) string   { return name + "/ready" }

// Enter waits until count sessions have entered. If sessions of the last round have not left, it
// waits for them first. It returns ErrFull if enough other sessions have entered. After an error,
// the session has not entered. If the session has not left since the last Enter, it is still in that
// round.
func (b *DoubleBarrier) Enter(ctx context.Context) error {
	bound, stop := b.s.Bind(ctx)
	defer stop(nil)
	a := attempt.New(b.c, b.key, []string{fmt.Sprintf("%s/attempts/%x", b.name, int64(b.s.Lease()))}, client.WithLease(b.s.Lease()))
	entry, early, err := b.register(bound, a)
	if err == nil && early { // a later session completes the round, and writes the ready key
		err = waitChange(bound, b.c, ready(b.name), entry)
	}
	if err == nil {
		err = b.waitReady(bound, entry)
	}
	if err == nil {
		return nil
	}
	if withdrawErr := b.withdraw(ctx, a, entry); withdrawErr != nil {
		return errors.Join(err, withdrawErr)
	}
	if cause := context.Cause(bound); cause != nil {
		return cause // also if the outcome was unknown before
	}
	return err
}

// register writes the key of this session when no round is in progress, and returns its create
// revision. It reports whether too few sessions are known to have entered by then.
func (b *DoubleBarrier) register(ctx context.Context, a *attempt.Key) (entry int64, early bool, err error) {
	put := client.OpPut(b.key, "", client.WithLease(b.s.Lease()))
	for {
		r, err := a.Create(ctx, client.OpTxn([]client.Cmp{client.KeyMissing(ready(b.name))},
			[]client.Op{put, b.countWaiters()},
			// This ends a round whose sessions have all ended without Leave.
			[]client.Op{client.OpTxn([]client.Cmp{b.empty()}, []client.Op{client.OpDelete(ready(b.name)), put}, nil)}))
		switch {
		case err != nil:
			return 0, false, causeOr(ctx, err)
		case r.Existing != nil: // from an earlier request, or an earlier call of the session
			return r.Existing.CreateRevision, false, nil
		case r.Created.Succeeded:
			return r.Revision, r.Created.Responses[1].GetResponseRange().GetCount() < b.count, nil
		case r.Created.Responses[0].GetResponseTxn().GetSucceeded():
			return r.Revision, false, nil
		}
		if err := b.waitOver(ctx, r.Revision); err != nil {
			return 0, false, err
		}
	}
}

// empty returns the condition that no session is in the barrier.
func (b *DoubleBarrier) empty() client.Cmp {
	return client.CreateRevision(waiters(b.name), client.WithPrefix()).Equal(0)
}

// countWaiters returns the operation that counts the sessions in the barrier, at a revision if there is an option.
func (b *DoubleBarrier) countWaiters(opts ...client.GetOption) client.Op {
	return client.OpGet(waiters(b.name), append(opts, client.WithPrefix(), client.WithCountOnly())...)
}

// waitOver waits until the ready key is deleted after a revision, or until no session is in the barrier.
//
// The last session that leaves deletes the ready key. But it may end without Leave, so the others follow the newest
// remaining key. They pause before each look, because a look after each departure would be a quadratic effort.
func (b *DoubleBarrier) waitOver(ctx context.Context, rev int64) error {
	return waitAny(ctx, deletion(b.c, ready(b.name), rev), func(ctx context.Context) error {
		for {
			if err := clock.Sleep(ctx, lookPause); err != nil {
				return err
			}
			r, err := b.c.Get(ctx, waiters(b.name), byAge(client.SortDescend, 1)...)
			if err != nil || len(r.Kvs) == 0 {
				return causeOr(ctx, err)
			}
			if err := deletion(b.c, string(r.Kvs[0].Key), r.Header.Revision)(ctx); err != nil {
				return err
			}
		}
	})
}

// withdraw deletes the key of this session after Enter failed. ctx may have ended. If no server
// answers, the key ends with the session.
func (b *DoubleBarrier) withdraw(ctx context.Context, a *attempt.Key, entry int64) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.s.TTL())
	defer cancel()
	if a.Pending() {
		kv, err := a.Settle(ctx)
		if errors.Is(err, errs.ErrLeaseNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		entry = kv.GetCreateRevision()
	}
	if entry == 0 {
		return nil
	}
	_, _, err := attempt.Repeat(ctx, func() (*rpcpb.TxnResponse, error) {
		return b.c.Txn(ctx).If(b.entered(entry)).Then(client.OpDelete(b.key)).Commit()
	})
	return err
}

// entered returns the condition that this session has not left since it entered at a revision.
func (b *DoubleBarrier) entered(entry int64) client.Cmp {
	return client.CreateRevision(b.key).Equal(entry)
}

// waitReady waits until all sessions have entered. If they have, and the ready key is missing, it writes that key.
func (b *DoubleBarrier) waitReady(ctx context.Context, entry int64) error {
	for {
		resp, err := b.c.Txn(ctx).If(client.KeyMissing(ready(b.name))).
			Then(client.OpGet(waiters(b.name), byAge(client.SortAscend, min(b.count, mostConditions))...)).
			Else(client.OpGet(ready(b.name))).Commit()
		if err != nil {
			return causeOr(ctx, err)
		}
		r := resp.Responses[0].GetResponseRange()
		if !resp.Succeeded {
			err := b.checkAdmitted(ctx, entry, r.Kvs[0].CreateRevision)
			for errors.Is(err, errs.ErrCompacted) {
				// The start of the round is unknown now, so a surplus session can replace one that has left.
				err = b.checkAdmitted(ctx, entry, 0)
			}
			return err
		}
		if r.Count < b.count {
			if err := waitChange(ctx, b.c, ready(b.name), resp.Header.Revision); err != nil {
				return err
			}
			continue
		}
		// If one of the sessions leaves before the request arrives, the others go on waiting.
		all := []client.Cmp{client.KeyMissing(ready(b.name))}
		for _, kv := range r.Kvs {
			all = append(all, client.CreateRevision(string(kv.Key)).Equal(kv.CreateRevision))
		}
		declare := client.OpTxn(all, []client.Op{client.OpPut(ready(b.name), "")}, nil)
		resp, _, err = attempt.Repeat(ctx, func() (*rpcpb.TxnResponse, error) {
			return b.c.Txn(ctx).If(b.entered(entry)).Then(declare).Commit()
		})
		if err != nil {
			return causeOr(ctx, err)
		}
		if !resp.Succeeded { // somebody has deleted the key of this session
			return b.errFull()
		}
	}
}

// checkAdmitted returns ErrFull if this session was not among the first count sessions when the
// ready key was written at revision rev. Other sessions may have left since. If rev is 0, it looks at
// the sessions that are in the barrier now.
func (b *DoubleBarrier) checkAdmitted(ctx context.Context, entry, rev int64) error {
	r, err := b.c.Txn(ctx).Then(client.OpGet(b.key, client.WithRev(rev)), b.countWaiters(client.WithRev(rev))).Commit()
	if err != nil {
		return causeOr(ctx, err)
	}
	if attempt.FirstKey(r.Responses[0]) == nil {
		return b.errFull()
	}
	surplus := r.Responses[1].GetResponseRange().GetCount() - b.count
	if surplus <= 0 {
		return nil
	}
	rev = cmp.Or(rev, r.Header.Revision)
	late, err := b.c.Get(ctx, waiters(b.name), append(byAge(client.SortDescend, surplus), client.WithRev(rev))...)
	if err != nil {
		return causeOr(ctx, err)
	}
	if entry >= late.Kvs[len(late.Kvs)-1].CreateRevision {
		return b.errFull()
	}
	return nil
}

func (b *DoubleBarrier) errFull() error {
	return fmt.Errorf("%w: %q is for %d", ErrFull, b.name, b.count)
}

// Leave waits until all sessions that have entered have left or ended. It returns ErrOutside if
// this session has not entered.
func (b *DoubleBarrier) Leave(ctx context.Context) error {
	ctx, stop := b.s.Bind(ctx)
	defer stop(nil)
	own, err := b.c.Txn(ctx).Then(client.OpGet(b.key), client.OpGet(ready(b.name))).Commit()
	if err != nil {
		return causeOr(ctx, err)
	}
	entry, declared := own.Responses[0].GetResponseRange().Kvs, own.Responses[1].GetResponseRange().Kvs
	if len(entry) == 0 || len(declared) == 0 {
		return fmt.Errorf("%w: %q", ErrOutside, b.name)
	}
	round := client.CreateRevision(ready(b.name)).Equal(declared[0].CreateRevision)
	out, repeated, err := attempt.Repeat(ctx, func() (*rpcpb.TxnResponse, error) {
		return b.c.Txn(ctx).If(b.entered(entry[0].CreateRevision), round).
			Then(client.OpDelete(b.key), b.countWaiters()).Commit()
	})
	if err != nil {
		return causeOr(ctx, err)
	}
	if !out.Succeeded && !repeated {
		return fmt.Errorf("%w: %q", ErrOutside, b.name)
	}
	if out.Succeeded && out.Responses[1].GetResponseRange().GetCount() > 0 {
		if err := b.waitOver(ctx, out.Header.Revision); err != nil {
			return err
		}
	}
	return b.endRound(ctx, round)
}

// endRound deletes the ready key of a round when all sessions have left, unless another session has done that. round is
// the condition that the key still exists. A later round has another one.
func (b *DoubleBarrier) endRound(ctx context.Context, round client.Cmp) error {
	end := client.OpTxn([]client.Cmp{b.empty()}, []client.Op{client.OpDelete(ready(b.name))}, nil)
	for {
		// All but the last session find that the round has ended, and a read spares them a log entry.
		r, err := b.c.Txn(ctx).If(round).Then(b.countWaiters()).Commit()
		if err != nil {
			return causeOr(ctx, err)
		}
		if !r.Succeeded {
			return nil
		}
		if r.Responses[0].GetResponseRange().GetCount() > 0 {
			if err := b.waitOver(ctx, r.Header.Revision); err != nil {
				return err
			}
			continue
		}
		r, _, err = attempt.Repeat(ctx, func() (*rpcpb.TxnResponse, error) {
			return b.c.Txn(ctx).If(round).Then(end).Commit()
		})
		if err != nil {
			return causeOr(ctx, err)
		}
		if !r.Succeeded || r.Responses[0].GetResponseTxn().GetSucceeded() {
			return nil
		}
	}
}
