package typed

import (
	"context"
	"errors"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/cache"
)

// pairs are pairs by their keys. Nil stands for a key that was deleted.
type pairs map[string]*kvpb.KeyValue

// visitor receives the pairs that have changed, and reports whether to continue. skipped means that it may
// have missed earlier values of these keys.
type visitor func(changed pairs, skipped bool) bool

// follow calls f with all pairs that key and keys select, and then with those that have changed since the
// last call. It returns nil when f returns false. It closes k.
func follow(ctx context.Context, k *cache.Cache, key string, keys []client.KeysOption, f visitor) error {
	defer k.Close()
	seen := revisions{}
	for first := true; ctx.Err() == nil; first = false {
		present, err := k.Present(ctx, key, keys...)
		if err != nil {
			return err
		}
		w, err := k.Watch(present.Revision+1, key, keys...)
		if err != nil {
			return err
		}
		if changed := seen.replace(present.Pairs); (first || len(changed) > 0) && !f(changed, true) {
			return nil
		}
		for ctx.Err() == nil {
			next, err := w.Next(ctx)
			if errors.Is(err, errs.ErrCompacted) {
				break
			}
			if err != nil {
				return err
			}
			if !f(seen.apply(next.Events), false) {
				return nil
			}
		}
	}
	return context.Cause(ctx)
}

// revisions has the mod revision of each key that exists.
type revisions map[string]int64

// replace sets r to a state, and returns the difference.
func (r *revisions) replace(state []*kvpb.KeyValue) pairs {
	changed, now := pairs{}, make(revisions, len(state))
	for _, kv := range state {
		key := string(kv.Key)
		if now[key] = kv.ModRevision; (*r)[key] != kv.ModRevision {
			changed[key] = kv
		}
	}
	for key := range *r {
		if _, exists := now[key]; !exists {
			changed[key] = nil
		}
	}
	*r = now
	return changed
}

// apply changes r by events, and returns the difference.
func (r *revisions) apply(events []*kvpb.Event) pairs {
	changed := pairs{}
	for _, e := range events {
		key := string(e.Kv.Key)
		if e.Type == kvpb.Event_DELETE {
			changed[key] = nil
			delete(*r, key)
		} else {
			changed[key], (*r)[key] = e.Kv, e.Kv.ModRevision
		}
	}
	return changed
}
