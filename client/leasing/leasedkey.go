package leasing

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/protocol"
)

// revoked is the value of a leasing key whose holder should give it up.
const revoked = protocol.LeasingRevoke

// leasedKey is a key that this KV holds.
type leasedKey struct {
	key     string
	session *session
	rev     int64              // create revision of the leasing key
	stop    context.CancelFunc // makes the goroutine of keep give up the key

	// KV.mu guards the fields below.

	pair *kvpb.KeyValue // nil if the key does not exist; replaced, never changed
	at   int64          // revision at which pair was read
	// writing is the number of writes by this KV in flight. While there are any, the value of the
	// key is not known.
	writing int
}

// leasing returns the leasing key of a key.
func (kv *KV) leasing(key string) string { return kv.prefix + key }

// tryHold starts to hold a key if there is no holder. It returns a channel that is closed when the
// attempt has ended, successful or not. It returns nil if the KV should not hold the key now.
func (kv *KV) tryHold(key string) <-chan struct{} {
	kv.mu.Lock()
	defer kv.mu.Unlock()
	if done := kv.taking[key]; done != nil {
		return done
	}
	if kv.session == nil || kv.held[key] != nil || kv.resting[key] || strings.HasPrefix(key, kv.prefix) {
		return nil
	}
	if len(kv.held)+len(kv.taking) >= kv.maxKeys {
		for _, h := range kv.held { // a random key, since the order of a map is random
			kv.dropLocked(h)
			break
		}
	}
	s, done := kv.session, make(chan struct{})
	kv.taking[key] = done
	kv.wg.Go(func() {
		kv.acquire(s, key)
		kv.mu.Lock()
		defer kv.mu.Unlock()
		delete(kv.taking, key)
		close(done)
	})
	return done
}

// acquire writes the leasing key, if it does not exist, and reads the key.
func (kv *KV) acquire(s *session, key string) {
	free := []client.Cmp{client.KeyMissing(kv.leasing(key)), client.LeaseOf(key).Equal(0)}
	put, get := client.OpPut(kv.leasing(key), "", client.WithLease(s.lease)), client.OpGet(key)
	r, err := kv.c.Txn(s.ctx).If(free...).Then(put, get, kv.createRecallKey(s)).Commit()
	if errors.Is(err, errs.ErrPermissionDenied) {
		// A user with rights to only a part of the leasing prefix holds keys without a recall key.
		r, err = kv.c.Txn(s.ctx).If(free...).Then(put, get).Commit()
	} else if err == nil && r.Succeeded && r.Responses[2].GetResponseTxn().GetSucceeded() {
		kv.wg.Go(func() { kv.answerRecall(s, r.Header.Revision) })
	}
	if errors.Is(err, client.ErrUnknownOutcome) {
		s.end() // see the package comment
		return
	}
	kv.mu.Lock()
	defer kv.mu.Unlock()
	kv.recordHeaderLocked(r.GetHeader())
	if err != nil || !r.Succeeded {
		kv.restLocked(key)
		return
	}
	if kv.session != s {
		return // the lease of s has ended
	}
	ctx, stop := context.WithCancel(s.ctx)
	h := &leasedKey{
		key:     key,
		session: s,
		rev:     r.Header.Revision,
		stop:    stop,
		at:      r.Header.Revision,
	}
	if kvs := r.Responses[1].GetResponseRange().GetKvs(); len(kvs) > 0 {
		h.pair = kvs[0]
	}
	kv.held[key] = h
	kv.wg.Go(func() { kv.keep(ctx, h) })
}

// keep gives up a key when others ask for it, when it is lost, or when ctx ends.
func (kv *KV) keep(ctx context.Context, h *leasedKey) {
	defer h.stop()
	gone := kv.waitAsked(ctx, kv.leasing(h.key), h.rev)
	kv.mu.Lock()
	kv.dropLocked(h)
	kv.mu.Unlock()
	for n := 0; !gone && h.session.ctx.Err() == nil; n++ {
		_, err := kv.c.Txn(h.session.ctx).If(client.CreateRevision(kv.leasing(h.key)).Equal(h.rev)).
			Then(client.OpDelete(kv.leasing(h.key))).Commit()
		if gone = err == nil; !gone {
			_ = retries.Wait(h.session.ctx, n) // repeating the transaction is safe
		}
	}
}

// waitAsked waits until a leasing key changes after revision rev or ctx ends, and reports whether the
// leasing key was deleted.
func (kv *KV) waitAsked(ctx context.Context, leasing string, rev int64) (gone bool) {
	w := kv.c.Watch(ctx, leasing, client.WithRev(rev+1))
	defer w.Close()
	for r, err := range w.All() {
		if err != nil {
			return false // without a watch, others could not ask for the key
		}
		for _, e := range r.Events {
			return e.Type == kvpb.Event_DELETE
		}
	}
	return false // not reached, since All ends with an error
}

// dropLocked removes a held key from memory. The goroutine of keep then gives it up.
func (kv *KV) dropLocked(h *leasedKey) {
	h.stop()
	if kv.held[h.key] == h {
		delete(kv.held, h.key)
		kv.restLocked(h.key)
	}
}

// restLocked prevents attempts to hold a key for the time of WithRest.
func (kv *KV) restLocked(key string) {
	if kv.resting[key] || kv.rest <= 0 {
		return
	}
	kv.resting[key] = true
	time.AfterFunc(kv.rest, func() {
		kv.mu.Lock()
		defer kv.mu.Unlock()
		delete(kv.resting, key)
	})
}
