package leasing

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
)

// bellTimeout is how long a deletion waits for a holder without a bell. Another KV may just have rung it.
const bellTimeout = 3 * time.Second

// bell returns the key whose deletion asks the holder with a lease to give up all its keys.
func (kv *KV) bell(lease client.LeaseID) string {
	return kv.leasing(fmt.Sprintf("\x00bell-%x", int64(lease)))
}

// createBell returns a transaction that succeeds if it creates the bell of a session.
func (kv *KV) createBell(s *session) client.Op {
	bell := kv.bell(s.lease)
	put := client.OpPut(bell, "", client.WithLease(s.lease))
	return client.OpTxn([]client.Cmp{client.KeyMissing(bell)}, []client.Op{put}, nil)
}

// answerBell ends a session when its bell, which was created at revision rev, changes.
func (kv *KV) answerBell(s *session, rev int64) {
	kv.waitAsked(s.ctx, kv.bell(s.lease), rev)
	kv.mu.Lock()
	defer kv.mu.Unlock()
	if kv.session != s || s.ctx.Err() != nil {
		return
	}
	s.end()
	for _, h := range kv.held {
		kv.dropLocked(h) // the key rests, so that the writer gets its turn
	}
}

// ringAndWait is like askAndWait, but needs no space. If a holder has no bell and keeps its key, the error wraps noSpace.
func (kv *KV) ringAndWait(ctx context.Context, found map[string]*kvpb.KeyValue, rev int64, noSpace error) error {
	holders := map[client.LeaseID]bool{}
	for _, pair := range found {
		if string(pair.Value) != revoked {
			holders[client.LeaseID(pair.Lease)] = true
		}
	}
	allAsked := true
	for lease := range holders {
		r, err := kv.c.Delete(ctx, kv.bell(lease))
		if errors.Is(err, client.ErrUnknownOutcome) && ctx.Err() == nil {
			return nil // the next attempt reads the leasing keys again
		}
		if err != nil && !errors.Is(err, errs.ErrPermissionDenied) {
			return kv.notGivenUp(ctx, found, err)
		}
		allAsked = allAsked && r.GetDeleted() > 0
	}
	if allAsked {
		return kv.wait(ctx, found, rev)
	}
	cause := fmt.Errorf("at a full quota, the holder cannot be asked if it uses etcd's client, "+
		"or if one of the two users may write only a part of %q. Stop the holder's program, or make room first; "+
		"do not revoke its lease while it runs, or it may read old values: %w", kv.prefix, noSpace)
	limited, cancel := context.WithTimeoutCause(ctx, bellTimeout, cause)
	defer cancel()
	return kv.wait(limited, found, rev)
}
