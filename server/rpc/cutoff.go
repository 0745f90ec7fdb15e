package rpc

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply/check"
	"github.com/coordd/coordd/protocol"
	"github.com/coordd/coordd/server/health"
)

// cutoff sends clients away while no leader answers this member. The package comment has the rules.
type cutoff struct {
	follow          func() (health.State, <-chan struct{})
	limits          *clients
	electionTimeout time.Duration
}

// refusesFrom returns the contact from which on the member refuses a call that needs a leader.
func refusesFrom(ctx context.Context, m *method) health.Contact {
	switch {
	case !fromEtcdClient(ctx):
		return health.LeftOut
	case m.Renews, m.LogsIn: // it logs in for each new stream
		return health.Adrift
	}
	return health.CutOff
}

// needsLeader reports whether a call is known to wait for a leader. req is nil for a stream.
func needsLeader(m *method, req any) bool {
	switch r := req.(type) {
	case nil:
		return m.Renews
	case interface{ GetSerializable() bool }:
		return !r.GetSerializable()
	case *rpcpb.TxnRequest:
		return !check.Serializable(r)
	case *rpcpb.MemberListRequest:
		return r.GetLinearizable()
	case *rpcpb.LeaseLeasesRequest:
		return false
	}
	return m.Class == health.Data && !m.Recheck || m.Leader
}

// screen returns the error for a call that arrives at a member with the given contact, or nil if
// the call may go on. It may wait. req is nil for a stream.
func (c *cutoff) screen(ctx context.Context, contact health.Contact, m *method, req any) error {
	from := refusesFrom(ctx, m)
	switch required := gateMetadataOf(ctx).requireLeader; {
	case required && contact >= health.CutOff:
		return errs.ErrNoLeader
	case !needsLeader(m, req), contact < from && (required || from == health.LeftOut):
		return nil
	}
	client, err := c.limits.enter(ctx, m, nil)
	if err != nil {
		return err
	}
	defer c.limits.leave(client, m)
	if contact < from {
		await(ctx, c.follow, health.CutOffTimeouts*c.electionTimeout,
			func(s health.State) bool { return s.Contact != health.Adrift })
	} else if fromEtcdClient(ctx) {
		least, most := c.delay(ctx, req)
		await(ctx, c.follow, least, func(s health.State) bool { return s.Contact < from })
		await(ctx, c.follow, most-least,
			func(s health.State) bool { return s.Contact < from || s.Contact == health.LeftOut })
	}
	s, _ := c.follow()
	if ctx.Err() != nil || s.Contact < from {
		return ctx.Err()
	}
	return sentAway{errs.Refusal(s.Contact.Reason())}
}

// sentAway is a refusal after which etcd's client must repeat the call, even if it is a login.
type sentAway struct{ error }

func (e sentAway) Unwrap() error { return e.error }

// delay returns the time for which a refusal waits, so that the 100 attempts of etcd's client last as
// long as they would without refusals. For most calls, that is one request timeout: 60 ms each by
// default, and the client's own pauses. Calls that it repeats even after a timeout must last until
// their deadline, so each attempt also takes a share of an unusually long one. That is most.
// While other members are known to serve, least is enough.
func (c *cutoff) delay(ctx context.Context, req any) (least, most time.Duration) {
	const usual = 5 * time.Second
	least, timeout := 40*time.Millisecond+c.electionTimeout/50, protocol.RequestTimeout(c.electionTimeout)
	switch req.(type) {
	case *rpcpb.RangeRequest,
		*rpcpb.MemberListRequest,
		*rpcpb.LeaseGrantRequest,
		*rpcpb.LeaseRevokeRequest,
		*rpcpb.LeaseTimeToLiveRequest:
		if deadline, ok := ctx.Deadline(); ok {
			return least, min(least+max(time.Until(deadline)-usual, 0)/20, timeout)
		}
		return least, timeout
	}
	return least, least
}

// await waits until done accepts the state, but no longer than limit.
func await(
	ctx context.Context,
	follow func() (health.State, <-chan struct{}),
	limit time.Duration,
	done func(health.State) bool,
) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for s, changed := follow(); !done(s); s, changed = follow() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// errScreened keeps a handler from calling its service.
var errScreened = errors.New("rpc: the request was only screened")

// screen is [cutoff.screen] for a unary call. It precedes the identification of the caller, which
// may wait for a leader. Only the handler knows the type of the request, so screen lets it decode
// the request, and keeps the result for the real call of the handler.
func (c *call) screen(contact health.Contact, srv any, handler grpc.MethodHandler) (verdict error) {
	_, _ = handler(srv, c.ctx, func(req any) error { // its own errors recur in the real call
		err := c.dec(req)
		c.dec = func(v any) error {
			proto.Merge(v.(proto.Message), req.(proto.Message))
			return err
		}
		if err == nil {
			verdict = c.h.cutoff.screen(c.ctx, contact, c.m, req)
		}
		return errScreened
	}, nil)
	return verdict
}
