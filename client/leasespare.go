package client

// This file replaces a keepalive stream that hangs behind a load balancer.
//
// A lease has only a few seconds left when its renewal is overdue, and the balancer may still lead each new call to the
// member that hangs. That is too little time for the steps of a watchdog, each of which can go astray. So the client
// opens spare streams in quick succession: further streams that renew one lease. The first spare stream that answers
// becomes the stream. A member that is only slow answers the older request first, and so keeps its stream.

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/pkg/clock"
)

const (
	// sparePause is the time between two spare streams. It doubles after quickSpares of them, up to checkTimeout.
	sparePause  = 250 * time.Millisecond
	quickSpares = 6
	// spareLife is the time for which a spare stream may take. With the pauses, it limits their number.
	spareLife = longestStall
)

// renewalCall and renewalDesc describe a keepalive stream.
var (
	renewalCall = call{method: services.Lease_LeaseKeepAlive_FullMethodName}
	renewalDesc = &services.Lease_ServiceDesc.Streams[0]
)

// contest opens spare streams whenever a stream is overdue, until ctx ends or one has answered before that stream.
// winner is nil if the answer was an error, which the next stream will get, too. The caller must close it otherwise.
func (m *leaseMux) contest(ctx context.Context, e *endpoint, current *renewalStream) (winner *muxStream, decided bool) {
	var spares sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream := watchdog{cheap: true, blind: e.members.unknown()}
	var first sync.Once
	run := func() {
		s, answered := m.spare(ctx)
		if answered && m.untilStall(current) <= 0 {
			first.Do(func() {
				winner, s = s, nil
				decided = true
				cancel()
			})
		}
		if s != nil {
			s.close()
		}
	}
	for opened, pause := 0, sparePause; ctx.Err() == nil; {
		wait := m.untilStall(current)
		if wait > 0 {
			opened, pause = 0, sparePause
		} else {
			// With further endpoints, the sender leaves this one soon, so spare streams only help at a load balancer.
			if m.c.pool.size() < 2 || m.c.promisesMore(ctx, e, stream) {
				spares.Go(run)
			}
			if opened++; opened >= quickSpares {
				pause = min(2*pause, checkTimeout)
			}
			wait = pause
		}
		// The loop ends with ctx.
		_ = clock.Sleep(ctx, wait)
	}
	spares.Wait()
	return winner, decided
}

// spare renews the lease that has waited longest over a new stream. It returns that stream if it has responded.
func (m *leaseMux) spare(ctx context.Context) (_ *muxStream, answered bool) {
	id, found := m.longestWaiting()
	if !found {
		return nil, false
	}
	s, err := m.c.newStream(nil, 0)
	if err != nil {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(ctx, spareLife)
	defer cancel()
	keep := context.AfterFunc(ctx, func() { s.cancel(nil) })
	if err = s.open(m.c, renewalCall, renewalDesc); err == nil {
		// RecvMsg returns the error of the stream.
		_ = s.SendMsg(&rpcpb.LeaseKeepAliveRequest{ID: id})
		err = s.RecvMsg(new(rpcpb.LeaseKeepAliveResponse))
	}
	inTime := keep()
	if err == nil && inTime {
		return s, true
	}
	s.close()
	a := attempt{err: err, sent: true, token: s.token}
	if inTime && m.c.decide(call{idempotent: true}, a).newToken {
		m.c.tokens.expire(s.token)
	}
	return nil, inTime && m.c.answered(a)
}

// longestWaiting returns the lease with keepers whose renewal has been due for the longest time.
func (m *leaseMux) longestWaiting() (id int64, found bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var since time.Time
	for _, r := range m.leases {
		if due := cmp.Or(r.sent, r.due); len(r.keepers) > 0 && (!found || due.Before(since)) {
			id, since, found = r.id, due, true
		}
	}
	return id, found
}
