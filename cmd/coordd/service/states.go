package service

import (
	"context"
	"errors"
	"iter"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/cache"
)

// scope selects a key, or all keys that begin with it.
type scope bool

const (
	onlyKey  scope = false
	allBelow scope = true
)

// states yields the selected pairs, at first and after changes. It skips to the present state if the loop is slow. It
// waits during an outage, and ends only with an error.
func states(ctx context.Context, c *client.Client, key string, selected scope) iter.Seq2[[]*kvpb.KeyValue, error] {
	opts, keys := []cache.Option{cache.History(1)}, []client.KeysOption{client.WithPrefix()}
	if selected == onlyKey {
		opts, keys = append(opts, cache.SingleKey()), nil
	}
	return func(yield func([]*kvpb.KeyValue, error) bool) {
		view := cache.New(c, key, opts...)
		defer view.Close()
		statesOf(ctx, view, key, keys...)(yield)
	}
}

// statesOf is like states, for a view that the caller owns.
func statesOf(ctx context.Context, view *cache.Cache, key string, keys ...client.KeysOption) iter.Seq2[[]*kvpb.KeyValue, error] {
	return func(yield func([]*kvpb.KeyValue, error) bool) {
		for {
			r, err := view.Present(ctx, key, keys...)
			if !yield(r.Pairs, err) || err != nil {
				return
			}
			w, _ := view.Watch(r.Revision+1, key, keys...) // Present has accepted the keys
			if _, err := w.Next(ctx); err != nil && !errors.Is(err, errs.ErrCompacted) {
				yield(nil, err)
				return
			}
		}
	}
}
