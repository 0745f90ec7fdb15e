package group

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/cache"
	"github.com/coordd/coordd/protocol/groupkeys"
)

// viewHistory is the number of revisions by which a view can lag before it is built anew.
const viewHistory = 128

// view is the state of a group at one revision. Only one goroutine uses it, but another may call follow.
type view struct {
	*groupkeys.State
	revision int64
	prefix   groupkeys.Prefix
	cache    *cache.Cache
}

// newView returns an empty view. The caller closes its cache.
func newView(c *client.Client, k keys) *view {
	return &view{
		State:  k.Read(nil),
		prefix: k.Prefix,
		cache:  cache.New(c, string(k.Prefix), cache.History(viewHistory)),
	}
}

// after waits for the first changes after a revision.
func (v *view) after(ctx context.Context, revision int64) (cache.Changes, error) {
	w, err := v.cache.Watch(revision+1, string(v.prefix), client.WithPrefix())
	if err != nil {
		return cache.Changes{}, err
	}
	return w.Next(ctx)
}

// follow calls f at first and after changes in the cache. It returns nil when f returns false.
func (v *view) follow(ctx context.Context, f func() bool) error {
	for seen := int64(0); ctx.Err() == nil; {
		if _, err := v.after(ctx, seen); err != nil && !errors.Is(err, errs.ErrCompacted) {
			return err
		}
		if seen = v.cache.Revision(); !f() {
			return nil
		}
	}
	return context.Cause(ctx)
}

// update catches up with the cache, and returns the shards whose claims may have changed.
func (v *view) update(ctx context.Context) (changed []int, _ error) {
	noWait, cancel := context.WithCancel(context.Background())
	cancel()
	for v.revision > 0 {
		c, err := v.after(noWait, v.revision)
		if err == context.Canceled {
			return changed, nil
		} else if err != nil {
			break // the history is too short, or Present returns the error
		}
		for _, e := range c.Events {
			changed = append(changed, v.Apply(e.Kv))
		}
		v.revision = c.Revision
	}
	now, err := v.cache.Present(ctx, string(v.prefix), client.WithPrefix())
	if err != nil {
		return nil, err
	}
	for _, owned := range v.Claims {
		changed = slices.AppendSeq(changed, maps.Keys(owned))
	}
	v.State = v.prefix.Read(nil)
	v.revision = now.Revision
	for _, kv := range now.Pairs {
		changed = append(changed, v.Apply(kv))
	}
	return changed, nil
}

// instance returns the instance with a lease, or the zero value.
func (v *view) instance(lease int64) groupkeys.Instance {
	for _, in := range v.Instances {
		if in.Lease == lease {
			return in
		}
	}
	return groupkeys.Instance{}
}
