package typed

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/cache"
)

// Value is one key with a value of type T. Create it with [NewValue].
type Value[T any] struct {
	store[T]
	key     string
	initial []byte // encoded, so that no two callers share a map or a slice
	// err is set if the initial value cannot be encoded, or if the options do not fit T.
	err error
}

// NewValue returns the value under a key. While the key does not exist, the value is initial.
// NewValue does not call the cluster.
func NewValue[T any](c *client.Client, key string, initial T) *Value[T] {
	v := &Value[T]{
		store: store[T]{c: c, codec: plain[T]{}},
		key:   key,
	}
	v.initial, v.err = v.codec.encode(key, initial)
	return v
}

// valueOf returns the value of a pair, or the initial value if kv is nil.
func (v *Value[T]) valueOf(kv *kvpb.KeyValue) (zero T, _ error) {
	if kv == nil {
		if v.err != nil {
			return zero, v.err
		}
		kv = &kvpb.KeyValue{Key: []byte(v.key), Value: v.initial}
	}
	return v.codec.decode(kv)
}

// Get returns the present value.
func (v *Value[T]) Get(ctx context.Context) (zero T, _ error) {
	kv, err := get(ctx, v.c, v.key)
	if err != nil {
		return zero, err
	}
	return v.valueOf(kv)
}

// If returns a copy of v that writes only if the conditions are true, such as concurrency.Holds.
// Otherwise its writes return ErrConditionFailed. Earlier conditions of v still apply.
func (v *Value[T]) If(conditions ...client.Cmp) *Value[T] {
	w := *v
	w.conditions = slices.Concat(v.conditions, conditions)
	return &w
}

// Put replaces the value, whatever it is. The options are those of [client.Client.Put].
func (v *Value[T]) Put(ctx context.Context, value T, opts ...client.PutOption) error {
	return v.put(ctx, v.key, value, opts)
}

// Update lets f change the value, and returns what it has written. It calls f again after a
// conflict. It returns the error of f, or ErrConditionFailed if one of the conditions is false.
// What f does not change stays, also unknown fields and large numbers. If it cannot stay, Update fails.
func (v *Value[T]) Update(ctx context.Context, f func(*T) error, conditions ...client.Cmp) (T, error) {
	return v.If(conditions...).update(ctx, v.key, v.initial, v.valueOf, f)
}

// valueHistory is the number of versions that Watch keeps for a slow loop. Each has a copy of the value.
const valueHistory = 64

// Watch yields the present value, and then each new one. After a deletion of the key, that is the
// initial value. For a value that does not decode, Watch yields a [*DecodeError] and continues. Any
// other error is the last one. For a configuration, prefer [Value.Follow].
func (v *Value[T]) Watch(ctx context.Context) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		err := v.follow(ctx, func(changed pairs, _ bool) bool {
			value, err := v.valueOf(changed[v.key])
			return yield(value, err) && (err == nil || !errors.Is(err, v.err))
		})
		if err != nil {
			var zero T
			yield(zero, err)
		}
	}
}

func (v *Value[T]) follow(ctx context.Context, f visitor) error {
	return follow(ctx, cache.New(v.c, v.key, cache.SingleKey(), cache.History(valueHistory)), v.key, nil, f)
}
