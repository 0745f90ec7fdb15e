package sim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// This file acquires locks with transactions and reads only. It uses the same queues and keys as
// package concurrency of the client, and of etcd's client, so that both kinds of clients compete
// for one lock.

// lockByTxn creates an owner key and waits until it is the first in the queue, or the contender's
// timeout ends.
func (k *contender) lockByTxn(x *claim) {
	s, ok := k.c.pickLocks(k.rng)
	if !ok {
		x.call, x.err = k.c.now(), "no member runs"
		return
	}
	x.member = s.i
	ctx, cancel := within(k.c.stop, s.life, 300*time.Millisecond+k.randomUpTo(4*time.Second))
	defer cancel()
	x.key = fmt.Sprintf("%s/%x", x.name, k.lease.id)
	k.book.claim(x)
	k.c.waitResumed(ctx, s.i)
	err := k.createOwnerKey(ctx, s, x)
	for err == nil && !x.held {
		k.c.waitResumed(ctx, s.i)
		if err = k.checkFirst(ctx, s, x); err == nil && !x.held {
			pause(ctx, 20*time.Millisecond+k.randomUpTo(150*time.Millisecond))
			err = ctx.Err()
		}
	}
	k.book.change(func() {
		x.back, x.lastRev, x.known = k.c.now(), s.node.Revision(), err == nil && ctx.Err() == nil
		if err != nil {
			x.err = err.Error()
		} else if ctx.Err() != nil {
			x.err = "the answer was too late"
		}
	})
	if x.known {
		return
	}
	x.gaveUp = x.back
	if s, ok := k.c.pickLocks(k.rng); ok && x.token > 0 { // delete the owner key; if this fails, the lease deletes it later
		ctx, cancel := within(k.c.stop, s.life, time.Second)
		defer cancel()
		rel := k.book.release(k.name, s.i, x, x.token)
		k.c.waitResumed(ctx, s.i)
		rev, err := deleteIf(ctx, s, x)
		if err == nil {
			err = ctx.Err()
		}
		k.book.done(rel, rev, err)
	}
}

// createOwnerKey creates the owner key unless it exists.
func (k *contender) createOwnerKey(ctx context.Context, s lockServer, x *claim) error {
	key := []byte(x.key)
	r, err := s.node.Txn(ctx, &rpcpb.TxnRequest{
		Compare: []*rpcpb.Compare{{Key: key, Target: rpcpb.Compare_CREATE, TargetUnion: &rpcpb.Compare_CreateRevision{}}},
		Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestPut{RequestPut: &rpcpb.PutRequest{Key: key, Lease: x.lease.id}}}},
		Failure: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestRange{RequestRange: &rpcpb.RangeRequest{Key: key}}}},
	})
	switch {
	case err != nil:
		return err
	case r.Succeeded:
		x.token = r.Header.Revision
	default:
		x.token = r.Responses[0].GetResponseRange().Kvs[0].CreateRevision
	}
	return nil
}

// checkFirst reads the queue and records whether the owner key is the first.
func (k *contender) checkFirst(ctx context.Context, s lockServer, x *claim) error {
	first, own := int64(0), false
	r, err := s.node.Range(ctx, &rpcpb.RangeRequest{Key: []byte(x.name + "/"), RangeEnd: []byte(x.name + "0")}, func(row []byte) error {
		kv := &kvpb.KeyValue{}
		err := kv.UnmarshalVT(row)
		if first == 0 || kv.CreateRevision < first {
			first = kv.CreateRevision
		}
		own = own || kv.CreateRevision == x.token
		return err
	})
	if err == nil && !own {
		err = errors.New("the owner key is gone")
	}
	if err == nil && first == x.token {
		k.c.waitResumed(ctx, s.i)
		k.book.change(func() { x.held, x.heldAt, x.rev = true, k.c.now(), r.Rev })
	}
	return err
}

// deleteIf deletes the owner key of a claim if it still has the claim's token.
func deleteIf(ctx context.Context, s lockServer, x *claim) (int64, error) {
	key := []byte(x.key)
	r, err := s.node.Txn(ctx, &rpcpb.TxnRequest{
		Compare: []*rpcpb.Compare{{Key: key, Target: rpcpb.Compare_CREATE, TargetUnion: &rpcpb.Compare_CreateRevision{CreateRevision: x.token}}},
		Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestDeleteRange{RequestDeleteRange: &rpcpb.DeleteRangeRequest{Key: key}}}},
	})
	if err != nil {
		return 0, err
	}
	return r.Header.Revision, nil
}
