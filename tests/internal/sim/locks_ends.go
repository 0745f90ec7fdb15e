package sim

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
)

// This file has the streams of contenders, and the ends of streams and connections that a member causes.

// errClosedByMember is the cause for the end of a connection that its member has closed.
var errClosedByMember = errors.New("the member has closed the connection")

// longestNews is the longest time that the end of a stream needs to reach its client.
const longestNews = 400 * time.Millisecond

// streamFate is what is drawn for one stream.
type streamFate struct {
	closedAfter time.Duration // the member closes the connection after this time; or never
	news        time.Duration // the client learns of an end this much later
	follows     bool          // the client then follows its key at some member
	rng         *rand.Rand    // picks that member
}

func (k *contender) drawFate() streamFate {
	f := streamFate{
		closedAfter: never, news: time.Duration(k.ends.Int64N(int64(longestNews))), follows: k.ends.IntN(3) > 0,
		rng: rand.New(rand.NewPCG(k.ends.Uint64(), 0)),
	}
	if k.ends.IntN(3) == 0 {
		f.closedAfter = time.Duration(k.ends.Int64N(int64(time.Second)))
	}
	return f
}

// hold returns a call of Hold. If the member ends the stream, the client relies on the time that it was promised.
func (k *contender) hold(kind lockKind) lockCall {
	ttl, fate := k.sessionTTL(), k.drawFate()
	return func(ctx context.Context, s lockServer, x *claim, l *heldLease) error {
		ctx, cancel := within(l.ctx, ctx, time.Minute)
		defer cancel()
		defer context.AfterFunc(ctx, func() { k.book.change(func() { x.streamEnd = min(x.streamEnd, k.c.now()) }) })()

		var last *coorddpb.HoldResponse // the last message that a member has tried to send
		receiver := func(ctx context.Context, from lockServer) func(*coorddpb.HoldResponse) error {
			return func(m *coorddpb.HoldResponse) error {
				last = m
				at := k.c.now()
				k.c.waitResumed(ctx, from.i)
				if ctx.Err() != nil {
					return ctx.Err()
				}
				k.book.change(func() { k.receive(x, ttl, m, at, fate.news) })
				return nil
			}
		}

		// As with gRPC, a closed connection cancels the context of the stream just as the client does.
		conn := l.connection(k.c, s)
		alive, closeConn := context.WithCancelCause(conn.Alive)
		defer closeConn(nil)
		conn.Alive = alive
		stream, reset := context.WithCancel(ctx)
		defer reset()
		if fate.closedAfter != never {
			defer time.AfterFunc(fate.closedAfter, func() { closeConn(errClosedByMember); reset() }).Stop()
		}
		err := s.locks.Hold(stream, conn, &coorddpb.HoldRequest{
			Name: []byte(x.name), Lease: l.id, Shared: x.mode.shared, Limit: x.mode.limit,
			LockDelayMs: kind.delay.Milliseconds(), Ttl: ttl,
		}, receiver(stream, s))
		if err == nil || last == nil || ctx.Err() != nil && !errors.Is(context.Cause(alive), errClosedByMember) {
			return err
		}

		k.book.change(func() { x.kept = true })
		pause(ctx, fate.news)
		other, ok := k.c.pickLocks(fate.rng)
		if !ok || !fate.follows || ctx.Err() != nil || last.State == coorddpb.HoldState_HOLD_LOST {
			return err
		}
		following, stop := within(other.life, ctx, time.Minute)
		defer stop()
		k.c.waitResumed(following, other.i)
		return other.locks.Hold(following, l.connection(k.c, other),
			&coorddpb.HoldRequest{Key: last.Key, FencingToken: last.FencingToken}, receiver(following, other))
	}
}

// receive records a message of a stream that was sent at the given time. ttl is the TTL that was requested for a
// session. The client learns of a loss after the time news, or by its own deadline if that is earlier.
func (k *contender) receive(x *claim, ttl int64, m *coorddpb.HoldResponse, at, news time.Duration) {
	if m.Lease != 0 {
		x.lease.setID(m.Lease)
	}
	switch m.State {
	case coorddpb.HoldState_HOLD_HELD:
		if !x.held {
			x.known, x.held, x.heldAt, x.key, x.token, x.rev = true, true, k.c.now(), string(m.Key), m.FencingToken, m.Header.Revision
			close(x.acquired)
		}
		x.until = max(x.until, k.leaseEnd(x, ttl, at, m.RemainingTtlMs))
	case coorddpb.HoldState_HOLD_LOST:
		x.lost, x.reason = min(k.c.now()+news, max(at, x.until)), m.Reason.String()
		x.lostAt = m.Header.Revision
	}
}

// maybeCloseSession sometimes lets the member close the connection of the session with which a call has acquired a
// lock. The holder does not learn of that.
func (k *contender) maybeCloseSession(x *claim) {
	if l := k.lease; l != nil && l.closeByMember != nil && x.method != byStream && k.ends.IntN(3) == 0 {
		l.closeByMember()
	}
}
