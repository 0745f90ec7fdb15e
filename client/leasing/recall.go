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

// recallTimeout is how long a deletion waits for a holder without a recall key. Another KV may just have deleted it.
const recallTimeout = 3 * time.Second

// recallKey returns the key whose deletion asks the holder with a lease to give up all its keys.
func (kv *KV) recallKey(lease client.LeaseID) string {
	return kv.leasing(fmt.Sprintf("\x00bell-%x", int64(lease)))
}

// createRecallKey returns a transaction that succeeds if it creates the recall key of a session.
func (kv *KV) createRecallKey(s *session) client.Op {
	recallKey := kv.recallKey(s.lease)
	put := client.OpPut(recallKey, "", client.WithLease(s.lease))
	return client.OpTxn([]client.Cmp{client.KeyMissing(recallKey)}, []client.Op{put}, nil)
}

// answerRecall ends a session when its recall key, which was created at revision rev, changes.
func (kv *KV) answerRecall(s *session, rev int64) {
	kv.waitAsked(s.ctx, kv.recallKey(s.lease), rev)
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

// recallAndWait is like askAndWait, but needs no space. If a holder has no recall key and keeps its key, the error
// wraps noSpace.
func (kv *KV) recallAndWait(ctx context.Context, found map[string]*kvpb.KeyValue, rev int64, noSpace error) error {
	holders := map[client.LeaseID]bool{}
	for _, pair := range found {
		if string(pair.Value) != revoked {
			holders[client.LeaseID(pair.Lease)] = true
		}
	}
	allAsked := true
	for lease := range holders {
		r, err := kv.c.Delete(ctx, kv.recallKey(lease))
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
	limited, cancel := context.WithTimeoutCause(ctx, recallTimeout, cause)
	defer cancel()
	return kv.wait(limited, found, rev)
}
