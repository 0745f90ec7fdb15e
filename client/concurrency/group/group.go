package group

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"

	"go.uber.org/zap"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/typed"
	"github.com/coordd/coordd/protocol/groupkeys"
)

// Group is a set of instances with records of type T, which are stored as JSON. It has no state and
// needs no Close, and any number of goroutines may use it. Create it with [New].
type Group[T any] struct {
	c      *client.Client
	keys   keys
	report func(error)
}

// New returns the group with a name. It does not call the cluster.
//
// Join and Serve call report with each problem after which they continue, such as a lost session or
// the error of a shard. It should log its argument, and may be called from several goroutines at
// once. If it is nil, they are warnings for the client's logger.
// [concurrency.WithReport] has no effect on a group.
func New[T any](c *client.Client, name string, report func(error)) *Group[T] {
	return &Group[T]{
		c:    c,
		keys: keys{groupkeys.Of(name)},
		report: func(err error) {
			if report != nil {
				report(fmt.Errorf("group %q: %w", name, err))
			} else {
				c.Logger().Warn("a group has a problem", zap.String("group", name), zap.Error(err))
			}
		},
	}
}

// Join publishes a record until ctx ends. It then removes the record, and returns the cause of ctx.
// If the process dies or is cut off, the record expires with its session; see [concurrency.WithTTL].
// After a lost session, Join publishes the record again. It ignores concurrency.WithLease, because
// two instances with one lease would own the same shards.
//
// Join continues while the cluster is unreachable or full. It returns errors that another attempt
// cannot change, such as a missing permission. [client.Client.Drain], and so Close of an embedded
// node, ends it like ctx, with an error that wraps client.ErrClosed.
func (g *Group[T]) Join(ctx context.Context, record T, opts ...concurrency.SessionOption) error {
	return g.run(ctx, record, 0, nil, opts)
}

// Serve is like [Group.Join], and also runs this instance's share of the shards from 0 to shards-1.
// A group has at most 10,000 shards. Serve calls f in a goroutine for each shard that it owns. The
// context of f works with [concurrency.Holds] and [concurrency.Token].
//
// That context ends when the shard has to move or is lost, and f must return soon after that. Until
// then, the instance does not release the shard, does not begin a new session, and Serve does not
// return. A function that takes longer than the time to live of the session is reported.
//
// If f returns before its context ends, the instance keeps the shard, and calls f again after a
// second. An error is reported, and errors in a row extend that pause up to 30 s. From the fourth on,
// the shard moves to another instance, if there is one without failures. A call that lasts for more than five minutes
// ends the row. Serve does not recover from a panic of f.
func (g *Group[T]) Serve(
	ctx context.Context, record T, shards int, f func(ctx context.Context, shard int) error,
	opts ...concurrency.SessionOption,
) error {
	if shards < 1 || shards > groupkeys.MaxShards {
		return fmt.Errorf("group: cannot serve %d shards: use 1 to %d", shards, groupkeys.MaxShards)
	}
	if f == nil {
		return errors.New("group: Serve needs a function: use Join for an instance without shards")
	}
	return g.run(ctx, record, shards, f, opts)
}

func (g *Group[T]) run(ctx context.Context, record T, shards int, f shardFunc, opts []concurrency.SessionOption) error {
	value, err := json.Marshal(&record)
	if err != nil {
		return fmt.Errorf("group: cannot encode the record: %w", err)
	}
	in := instance{
		c:      g.c,
		keys:   g.keys,
		record: value,
		count:  shards,
		f:      f,
		report: g.report,
	}
	return in.run(ctx, append(slices.Clip(opts), concurrency.WithLease(0)))
}

// Instance describes a live instance.
type Instance[T any] struct {
	// Lease identifies the instance. It changes after a lost session.
	Lease client.LeaseID
	// Record is the argument of Join or Serve.
	Record T
	// Shards are the shards that the instance owns, in ascending order. A moving shard has no owner.
	Shards []int
	// TotalShards is the number that was passed to Serve, or 0 for Join.
	TotalShards int
}

// Instances returns the live instances, the oldest first. If some records do not decode, it returns
// the other instances, and an error that wraps a [*typed.DecodeError] for each.
func (g *Group[T]) Instances(ctx context.Context) ([]Instance[T], error) {
	r, err := g.c.Get(ctx, string(g.keys.Prefix), client.WithPrefix())
	if err != nil {
		return nil, err
	}
	return g.decode(g.keys.Read(r.Kvs))
}

// Watch yields all live instances, at first and after each change of them or their shards. It may
// skip or repeat states, but never goes back and never misses the latest one. While the cluster cannot be
// reached, it yields nothing.
//
// When other records than before do not decode, Watch yields the error of [Group.Instances], and
// then continues with the remaining instances. Any other error is the last one.
func (g *Group[T]) Watch(ctx context.Context) iter.Seq2[[]Instance[T], error] {
	return func(yield func([]Instance[T], error) bool) {
		v := newView(g.c, g.keys)
		defer v.cache.Close()
		var before error
		err := v.follow(ctx, func() bool {
			if _, err := v.update(ctx); err != nil {
				yield(nil, err)
				return false
			}
			all, err := g.decode(v.State)
			if err != nil && (before == nil || err.Error() != before.Error()) && !yield(nil, err) {
				return false
			}
			before = err
			return yield(all, nil)
		})
		if err != nil {
			yield(nil, err)
		}
	}
}

func (g *Group[T]) decode(s *groupkeys.State) (all []Instance[T], _ error) {
	var invalid []error
	for _, p := range s.Instances {
		var record T
		if err := cmp.Or(p.Invalid, json.Unmarshal(p.Record, &record)); err != nil {
			invalid = append(invalid, &typed.DecodeError{Key: string(p.Key), Err: err})
			continue
		}
		all = append(all, Instance[T]{client.LeaseID(p.Lease), record, s.Shards(p), p.Count})
	}
	return all, errors.Join(invalid...)
}
