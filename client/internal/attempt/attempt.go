// Package attempt repeats writes whose replies were lost, and interprets the errors of failed attempts.
//
//   - [Repeat] is for transactions with conditions that make a late arrival harmless.
//   - A [Key] adds such a condition to the creation of a key.
//   - [MayPass] and [AtLimit] classify errors, and [EndCause] is for operations that ended because of their context.
//
// # Late requests
//
// A request whose reply was lost can still arrive after the client has repeated it, used the new
// key and deleted it. Without a condition, the late request would create the key again. So each
// request has the condition that a second key, the attempt key, has not changed. After a request
// with an unknown outcome, the client writes the attempt key. That makes the conditions of all
// earlier requests false for ever, and in the same transaction the client reads whether one of them
// has created the key. As long as no reply is lost, there is no attempt key.
package attempt

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/clock"
)

// retries bounds the waits between requests.
var retries = clock.Backoff{Min: 2 * time.Millisecond, Max: 500 * time.Millisecond}

// Repeat sends a transaction until its outcome is known or ctx ends. The transaction may be applied
// more than once. repeated reports that there was a request with an unknown outcome before the one
// that resp answers.
func Repeat(ctx context.Context, send func() (*rpcpb.TxnResponse, error)) (resp *rpcpb.TxnResponse, repeated bool, err error) {
	for n := 0; ; n++ {
		resp, err = send()
		if !errors.Is(err, client.ErrUnknownOutcome) || retries.Wait(ctx, n) != nil {
			return resp, repeated, err
		}
		repeated = true
	}
}

// Key creates a key. Only one goroutine may use it at a time.
type Key struct {
	c    *client.Client
	name string
	// attempts are the possible names of the attempt key. The first is in use. If the client has no
	// permission for it, the next one is used.
	attempts []string
	// switched is true once the first name of the attempt key was given up.
	switched bool
	opts     []client.PutOption
	rev      int64 // mod revision of the attempt key; 0 if it does not exist
	pending  bool  // an earlier request may still arrive
}

// New returns a Key for the key with a name. attempts are the possible names of its attempt key, in
// the order of preference. An empty name means that there is no attempt key, so requests that
// arrive late can create the key. The attempt key is written with opts, such as a lease.
func New(c *client.Client, name string, attempts []string, opts ...client.PutOption) *Key {
	return &Key{
		c:        c,
		name:     name,
		attempts: attempts,
		opts:     opts,
	}
}

// Result is the result of Create.
type Result struct {
	// Created is the response to the transaction that was passed to Create, or nil if that
	// transaction did not run.
	Created *rpcpb.TxnResponse
	// Revision is the revision of Created.
	Revision int64
	// Existing is the key, if it existed.
	Existing *kvpb.KeyValue
	// Repeated means that an earlier request of this call may have created Existing.
	Repeated bool
}

// Create runs a transaction if the key does not exist. It repeats the request until the outcome is
// known or ctx ends. After an error, call Settle if Pending reports true.
func (k *Key) Create(ctx context.Context, txn client.Op) (Result, error) {
	repeated := false
	for n := 0; ; n++ {
		if k.pending {
			existing, err := k.Settle(ctx)
			if err != nil || existing != nil {
				return Result{Existing: existing, Repeated: repeated}, err
			}
		}
		resp, err := k.c.Txn(ctx).If(k.current(), client.KeyMissing(k.name)).Then(txn).
			Else(client.OpGet(k.name), k.read()).Commit()
		switch {
		case errors.Is(err, client.ErrUnknownOutcome):
			k.pending = true
			repeated = true
			if retries.Wait(ctx, n) != nil {
				return Result{}, err
			}
			continue
		case k.denied(err):
			continue
		case err != nil:
			return Result{}, err
		case resp.Succeeded:
			return Result{Created: resp.Responses[0].GetResponseTxn(), Revision: resp.Header.Revision}, nil
		}
		if kv := FirstKey(resp.Responses[0]); kv != nil {
			return Result{Existing: kv, Repeated: repeated}, nil
		}
		k.rev = FirstKey(resp.Responses[1]).GetModRevision() // another client has written the attempt key
	}
}

// Condition returns the attempt key and the mod revision that it must have. With this condition,
// the Lock service can create the key instead of Create.
func (k *Key) Condition() (attempt string, rev int64) { return k.attempts[0], k.rev }

// Failed records the error of a request with Condition. It reports whether to try again, after
// Settle if Pending reports true.
func (k *Key) Failed(err error) (again bool) {
	if errors.Is(err, client.ErrUnknownOutcome) || errors.Is(err, errs.ErrLockCondition) {
		k.pending = true
		return true
	}
	return k.denied(err)
}

// Pending reports whether an earlier request may still arrive. Settle changes that.
func (k *Key) Pending() bool { return k.pending }

// Known reports whether k knows more than a new Key: the attempt key exists, or has another name.
func (k *Key) Known() bool { return k.rev != 0 || k.switched }

// Settle makes all earlier requests harmless, and returns the key if it exists. It
// repeats its request until it succeeds or ctx ends.
func (k *Key) Settle(ctx context.Context) (*kvpb.KeyValue, error) {
	for n := 0; ; n++ {
		then := []client.Op{client.OpGet(k.name)}
		if k.attempts[0] != "" {
			then = append(then, client.OpPut(k.attempts[0], "", k.opts...))
		}
		resp, err := k.c.Txn(ctx).If(k.current()).Then(then...).Else(k.read()).Commit()
		switch {
		case errors.Is(err, client.ErrUnknownOutcome):
			if retries.Wait(ctx, n) != nil {
				return nil, err
			}
		case k.denied(err):
		case err != nil:
			return nil, err
		case resp.Succeeded:
			k.pending = false
			if len(then) > 1 {
				k.rev = resp.Header.Revision
			}
			return FirstKey(resp.Responses[0]), nil
		default:
			k.rev = FirstKey(resp.Responses[0]).GetModRevision()
		}
	}
}

// current returns the condition that the attempt key has not changed. It is always true if there is
// no attempt key.
func (k *Key) current() client.Cmp {
	if k.attempts[0] == "" {
		return client.Version(k.name).Greater(-1)
	}
	return client.ModRevision(k.attempts[0]).Equal(k.rev)
}

// read returns the operation that reads the attempt key.
func (k *Key) read() client.Op { return client.OpGet(cmp.Or(k.attempts[0], k.name)) }

// denied reports whether err is a missing permission and there is another name for the attempt key.
// It selects that name.
func (k *Key) denied(err error) bool {
	if !errors.Is(err, errs.ErrPermissionDenied) || len(k.attempts) < 2 {
		return false
	}
	k.attempts = k.attempts[1:]
	k.rev = 0
	k.switched = true
	return true
}

// FirstKey returns the first key in the response to a read, or nil.
func FirstKey(r *rpcpb.ResponseOp) *kvpb.KeyValue {
	if kvs := r.GetResponseRange().GetKvs(); len(kvs) > 0 {
		return kvs[0]
	}
	return nil
}
