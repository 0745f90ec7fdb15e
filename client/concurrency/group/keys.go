package group

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/cache"
)

// entry is the value of the key of an instance.
type entry[T any] struct {
	Shards int `json:"shards,omitempty"`
	Record T   `json:"record"`
}

// keys is the prefix of the keys of a group.
type keys string

// entry returns the key of an instance. With the bare id at its end, it would be listed as a lock.
func (k keys) entry(lease int64) string {
	return string(k) + "instances/lease-" + strconv.FormatInt(lease, 16)
}

func (k keys) claims() string { return string(k) + "claims/" }

func (k keys) claimsOf(count int) string { return k.claims() + strconv.Itoa(count) + "/" }

func (k keys) claim(count, shard int) string { return k.claimsOf(count) + strconv.Itoa(shard) }

// parseClaim splits the part of a key below keys.claims. A part that is no number is negative.
func parseClaim(name string) (count, shard int) {
	number := func(s string) int {
		if n, err := strconv.Atoi(s); err == nil && s == strconv.Itoa(n) {
			return n
		}
		return -1
	}
	if first, second, ok := strings.Cut(name, "/"); ok {
		return number(first), number(second)
	}
	return -1, -1
}

// holds returns the condition that a claim is unchanged.
func (k keys) holds(count, shard int, token int64) client.Cmp {
	return client.ModRevision(k.claim(count, shard)).Equal(token)
}

// take returns the operation that claims a shard if it is free.
func (k keys) take(count, shard int, lease client.LeaseID) client.Op {
	key := k.claim(count, shard)
	return when(client.LeaseOf(key).Equal(0), client.OpPut(key, "", client.WithLease(lease)))
}

// release returns the operation that deletes a claim, and never a later one.
func (k keys) release(count, shard int, token int64) client.Op {
	return when(k.holds(count, shard, token), client.OpDelete(k.claim(count, shard)))
}

func when(c client.Cmp, op client.Op) client.Op {
	return client.OpTxn([]client.Cmp{c}, []client.Op{op}, nil)
}

// only returns the conditions that there are no claims of other counts.
func (k keys) only(count int) []client.Cmp {
	end := func(prefix string) string { return string(client.PrefixEnd([]byte(prefix))) }
	return []client.Cmp{
		client.LeaseOf(k.claims(), client.WithRange(k.claimsOf(count))).Equal(0),
		client.LeaseOf(end(k.claimsOf(count)), client.WithRange(end(k.claims()))).Equal(0),
	}
}

// follow calls f with all pairs of the group, at first and after changes. It returns nil when f
// returns false.
func (k keys) follow(ctx context.Context, from *cache.Cache, f func([]*kvpb.KeyValue) bool) error {
	for ctx.Err() == nil {
		now, err := from.Present(ctx, string(k), client.WithPrefix())
		if err != nil || !f(now.Pairs) {
			return err
		}
		w, err := from.Watch(now.Revision+1, string(k), client.WithPrefix())
		if err == nil {
			_, err = w.Next(ctx)
		}
		if err != nil && !errors.Is(err, errs.ErrCompacted) {
			return err
		}
	}
	return context.Cause(ctx)
}
