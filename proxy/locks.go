package proxy

import (
	"context"
	"errors"
	"io"
	"strconv"
	"sync"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/protocol"
	"github.com/coordd/coordd/protocol/hangup"
)

const (
	// keyTimeout is how long the proxy waits for the first message of a Hold stream whose client has hung up.
	keyTimeout = 5 * time.Second
	// releaseTimeout is how long it tries to release a lock. After that, the lock ends with its lease.
	releaseTimeout = time.Minute
)

// owner is the owner key of a Hold stream, which the proxy deletes when the client hangs up.
type owner struct {
	caller  caller
	key     string
	token   int64
	written int64 // the key is deleted only if it has this mod revision
	session int64 // the lease that a member has created for the key, or 0
}

// hold serves a Hold stream. ctx also ends when the proxy ends the stream.
func (p *Proxy) hold(ctx context.Context, g grpc.ServerStream) error {
	req := new(coorddpb.HoldRequest)
	if err := g.RecvMsg(req); err != nil {
		return err
	}
	out, cancel := context.WithCancel(context.WithoutCancel(p.outgoing(ctx, req)))
	defer cancel()
	// A token may expire before the release, and then a lock with the client's own lease would stay for ever. So the
	// member must release such a lock.
	o, conn := owner{caller: callerOf(ctx)}, connectionOf(ctx).alive
	releases := len(req.GetKey()) == 0 && (req.GetLease() == 0 || o.caller == caller{})
	if releases {
		// The mark keeps a member from releasing the lock when the stream or its connection ends.
		out = metadata.AppendToOutgoingContext(out, hangup.Relayed, "true")
	}
	answered := make(chan struct{})
	answer := sync.OnceFunc(func() { close(answered) })
	defer answer()
	defer context.AfterFunc(ctx, func() {
		if releases && hangup.CallByClient(ctx, conn) { // the release needs the key, which the first message has
			select {
			case <-answered:
			case <-time.After(keyTimeout):
			}
		}
		cancel()
	})()

	named := false // the client was told the key
	lost := false  // the client was told that the lease may have ended
	s, err := services.NewLocksClient(p.conn).Hold(out, req)
	for err == nil {
		var m *coorddpb.HoldResponse
		if m, err = s.Recv(); err != nil {
			break
		}
		answer()
		if o.key, o.token = string(m.GetKey()), m.GetFencingToken(); req.GetLease() == 0 {
			o.session = m.GetLease()
		}
		p.saw(ctx, m)
		err = g.SendMsg(m)
		hangup.Settle(ctx, conn, err)
		named = named || err == nil
		lost = err == nil && m.GetReason() == coorddpb.HoldReason_HOLD_REASON_LEASE_ENDED
	}
	if releases && o.key != "" && (lost || hangup.CallByClient(ctx, conn)) {
		// Without the header, the other end is a proxy, and releases the lock by itself.
		if header, _ := s.Header(); len(header[hangup.Written]) > 0 {
			// As at a member, a stream that has not named the key deletes it only if it has created it.
			o.written = o.token
			if written, err := strconv.ParseInt(header[hangup.Written][0], 10, 64); err == nil && named {
				o.written = written
			}
			p.release(o)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// release deletes the owner key of a client that has hung up or lost it, in the background and with the client's
// credentials.
func (p *Proxy) release(o owner) {
	p.wg.Go(func() {
		ctx, cancel := context.WithTimeout(p.ctx, releaseTimeout)
		defer cancel()
		err := p.releaseOnce(ctx, o)
		for attempt := 0; mayPass(err) && releaseRetries.Wait(ctx, attempt) == nil; attempt++ {
			err = p.releaseOnce(ctx, o)
		}
		if err != nil && !errors.Is(err, errs.ErrLeaseNotFound) {
			p.cfg.Logger.Info("could not release the lock of a closed stream; it is released when its lease ends",
				zap.String("key", o.key), zap.Error(err))
		}
	})
}

// releaseRetries bounds the waits between the attempts of release.
var releaseRetries = clock.Backoff{Min: 20 * time.Millisecond, Max: time.Second}

// mayPass reports whether an error can go away by itself.
func mayPass(err error) bool {
	return err != nil && (errs.KindOf(err) == errs.Unavailable || status.Code(err) == codes.Unavailable || errors.Is(err, errs.ErrTooManyRequests))
}

// releaseOnce deletes an owner key, unless a later call has written it. It is safe to repeat.
func (p *Proxy) releaseOnce(ctx context.Context, o owner) error {
	ctx = metadata.AppendToOutgoingContext(o.caller.outgoing(ctx), protocol.RequireLeader, "true")
	if o.session != 0 {
		return grpcerr.FromStatus(p.releaseSession(ctx, o))
	}
	ctx = metadata.AppendToOutgoingContext(ctx, hangup.Written, strconv.FormatInt(o.written, 10))
	_, err := services.NewLockClient(p.conn).Unlock(ctx, &lockpb.UnlockRequest{Key: []byte(o.key), FencingToken: o.token})
	return grpcerr.FromStatus(err)
}

// releaseSession is releaseOnce for a key with a session, which it revokes unless the key stays. It uses a transaction,
// because Unlock does not report whether the key stays.
func (p *Proxy) releaseSession(ctx context.Context, o owner) error {
	key := []byte(o.key)
	resp, err := services.NewKVClient(p.conn).Txn(ctx, &rpcpb.TxnRequest{
		Compare: []*rpcpb.Compare{{
			Key:         key,
			Target:      rpcpb.Compare_MOD,
			Result:      rpcpb.Compare_GREATER,
			TargetUnion: &rpcpb.Compare_ModRevision{ModRevision: o.written},
		}},
		Failure: []*rpcpb.RequestOp{{
			Request: &rpcpb.RequestOp_RequestDeleteRange{RequestDeleteRange: &rpcpb.DeleteRangeRequest{Key: key}},
		}},
	})
	if writtenSince := resp.GetSucceeded(); err != nil || writtenSince {
		return err
	}
	_, err = services.NewLeaseClient(p.conn).LeaseRevoke(ctx, &rpcpb.LeaseRevokeRequest{ID: o.session})
	return err
}
