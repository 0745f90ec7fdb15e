package whole

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testnode"
)

// await repeats try until it succeeds. It ends the seed after testbed.Timeout, or after any violation.
func (r *run) await(what string, try func(context.Context) error) {
	for end := time.Now().Add(testbed.Timeout); !r.record.Failed(); time.Sleep(200 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		err := try(ctx)
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			r.abort("waited in vain for %s: %v", what, err)
		}
	}
	r.t.FailNow()
}

// awaitMembers waits until each member serves its embedded client. A write needs the streams to and
// from the leader, and a renewal needs a call to the leader.
func (r *run) awaitMembers() {
	for _, i := range r.members {
		name, c := testnode.Name(i), r.node(i).Client()
		caller := r.record.Caller(name, ours{c})
		r.await("a write at "+name, func(ctx context.Context) error {
			_, err := caller.Put(ctx)
			return err
		})
		r.await("a renewal at "+name, func(ctx context.Context) error {
			lease, err := c.Grant(ctx, int64(ttl.Seconds()))
			if err == nil {
				_, err = c.KeepAliveOnce(ctx, client.LeaseID(lease.ID))
			}
			if err == nil {
				_, err = c.Revoke(ctx, client.LeaseID(lease.ID))
			}
			return err
		})
	}
}

// awaitClient waits until a client has written, and all its watchers have reached that revision.
func (r *run) awaitClient(host string) {
	caller := r.record.Caller(host, r.client(host))
	var rev int64
	r.await("a write of "+host, func(ctx context.Context) (err error) {
		rev, err = caller.Put(ctx)
		return err
	})
	for i, seen := range r.seen[host] {
		r.await(fmt.Sprintf("watcher %d of %s", i+1, host), func(context.Context) error {
			if got := seen.Load(); got < rev {
				return fmt.Errorf("it is at revision %d, want %d", got, rev)
			}
			return nil
		})
	}
}

// awaitLocks waits until each contender has held the lock once more.
func (r *run) awaitLocks() {
	for _, holds := range r.holds {
		holds.Store(0)
	}
	for name, holds := range r.holds {
		r.await(name, func(context.Context) error {
			if holds.Load() == 0 {
				return errors.New("it does not get the lock")
			}
			return nil
		})
	}
}

// awaitExpiry waits until all leases have ended.
func (r *run) awaitExpiry() {
	r.await("the end of all leases", func(ctx context.Context) error {
		list, err := r.ours.c.Leases(ctx)
		if err == nil && len(list.Leases) > 0 {
			err = fmt.Errorf("%d are left", len(list.Leases))
		}
		return err
	})
}
