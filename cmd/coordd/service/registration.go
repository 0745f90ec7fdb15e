package service

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
)

// Registration is the key under which clients find a service.
type Registration struct {
	// Key is empty if the service is not registered.
	Key   string
	Value string
	TTL   int64 // in seconds
}

// registrar writes the key of one instance. Only one goroutine at a time may use it.
//
// Two instances can have the same key, as in a deployment. The newer one takes the key, and the older one writes it
// again only if it is missing. An instance deletes the key only by revoking its own lease, so it cannot delete the key
// of another one.
//
// A rebuild writes the key anew, under a lease that nobody renews. The instance that had the key takes it again, or all
// instances would vanish at the same moment, one TTL later.
type registrar struct {
	*Service
	lease     client.LeaseID // 0 while there is none
	written   int64          // the revision of the last write, or 0 before the first
	cluster   uint64         // the id of the cluster of that write; 0 once another instance has taken the key
	withdrawn time.Time      // when a lease was last given up
}

// hold keeps the key written until ctx ends, and then deletes it.
func (r *registrar) hold(ctx context.Context) {
	failure := fmt.Sprintf("Warning: %q may not be registered, trying again", r.Registration.Key)
	r.persist(ctx, failure, func(succeeded func()) error {
		err := r.attempt(ctx, succeeded)
		if errors.Is(err, errs.ErrLeaseNotFound) {
			return errors.New("its lease has expired, was revoked, or was ended by a rebuild") // the usual advice does not apply
		}
		return err
	})
	r.withdraw(context.WithoutCancel(ctx))
}

// attempt keeps the key written until the first error. It keeps the lease of an earlier attempt, which usually
// survives an outage, so that clients see no change.
func (r *registrar) attempt(ctx context.Context, succeeded func()) error {
	if err := r.ensureLease(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	keeper := r.Client.KeepAlive(ctx, r.lease)
	defer keeper.Close()
	go func() { // ends with the keeper
		<-keeper.Done()
		cancel(keeper.Err())
	}()

	last := ""
	for pairs, err := range states(ctx, r.Client, r.Registration.Key, onlyKey) {
		if err != nil {
			return err
		}
		var kv *kvpb.KeyValue
		if len(pairs) > 0 {
			kv = pairs[0]
		}
		free, err := r.mayReplace(ctx, kv)
		if err != nil {
			return err
		}
		var event string
		switch {
		case client.LeaseID(kv.GetLease()) == r.lease:
			r.written = kv.ModRevision // the reply to the write may have been lost
			event = fmt.Sprintf("Registered %q", kv.Key)
		case free:
			if err := r.replace(ctx, kv.GetModRevision()); err != nil {
				return err
			}
			last = ""
			continue
		default:
			r.cluster = 0
			event = fmt.Sprintf("Warning: somebody else has written %q; registering again when that key is gone", kv.Key)
		}
		succeeded()
		if event != last {
			r.Report(event, nil)
		}
		last = event
	}
	return nil
}

// mayReplace reports whether the key is missing, or was not written by a newer instance.
func (r *registrar) mayReplace(ctx context.Context, kv *kvpb.KeyValue) (bool, error) {
	if kv == nil || r.written == 0 || r.written == kv.ModRevision {
		return true, nil
	}
	if r.cluster == 0 || string(kv.Value) != r.Registration.Value {
		return false, nil
	}
	now, err := r.Client.Get(ctx, r.Registration.Key, client.WithCountOnly())
	return err == nil && now.Header.ClusterId != r.cluster, err
}

// ensureLease grants a lease, or renews the present one.
func (r *registrar) ensureLease(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.CallTimeout)
	defer cancel()
	if r.lease != 0 {
		if _, err := r.Client.KeepAliveOnce(ctx, r.lease); !errors.Is(err, errs.ErrLeaseNotFound) {
			return err
		}
	}
	granted, err := r.Client.Grant(ctx, r.Registration.TTL)
	r.lease = client.LeaseID(granted.GetID())
	return err
}

// replace writes the key if its last change still has a revision, which is 0 for a missing key.
func (r *registrar) replace(ctx context.Context, revision int64) error {
	key := r.Registration.Key
	put := client.OpPut(key, r.Registration.Value, client.WithLease(r.lease))
	result, err := r.Client.Txn(ctx).If(client.ModRevision(key).Equal(revision)).Then(put).Commit()
	if err == nil && result.Succeeded {
		r.written = result.Header.Revision
		r.cluster = result.Header.ClusterId
	}
	return err
}

// withdraw revokes the lease.
func (r *registrar) withdraw(ctx context.Context) {
	if r.lease == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, r.CallTimeout)
	defer cancel()
	_, err := r.Client.Revoke(ctx, r.lease)
	r.lease = 0
	r.withdrawn = time.Now()
	if err != nil && !errors.Is(err, errs.ErrLeaseNotFound) {
		r.Report(fmt.Sprintf("Warning: cannot deregister %q, so it stays until its TTL has passed", r.Registration.Key), err)
		return
	}
	r.Report(fmt.Sprintf("Deregistered %q", r.Registration.Key), nil)
}
