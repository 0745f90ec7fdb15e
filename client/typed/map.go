package typed

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/cache"
)

// Map is all keys below a prefix, with values of type T. Its methods take and return keys without
// the prefix. Create it with [NewMap].
type Map[T any] struct {
	c      *client.Client
	codec  plain[T]
	prefix string
}

// NewMap returns the map below a prefix, which usually ends with a slash. NewMap does not call the cluster.
func NewMap[T any](c *client.Client, prefix string) *Map[T] { return &Map[T]{c: c, prefix: prefix} }

// Get returns the value of a key, and reports whether the key exists.
func (m *Map[T]) Get(ctx context.Context, key string) (value T, exists bool, err error) {
	kv, err := get(ctx, m.c, m.prefix+key)
	if err == nil {
		value, err = m.codec.decode(kv)
	}
	return value, kv != nil, err
}

// All returns all keys and values at one revision. If some values do not decode, it returns the
// others, and an error that wraps a [*DecodeError] for each.
func (m *Map[T]) All(ctx context.Context) (map[string]T, error) {
	scan, err := m.c.Scan(ctx, m.prefix, client.WithPrefix())
	if err != nil {
		return nil, err
	}
	all := pairs{}
	for kv, err := range scan.All() {
		if err != nil {
			return nil, err
		}
		all[string(kv.Key)] = kv
	}
	changes, invalid := m.changes(all)
	return changes.Put, errors.Join(invalid...)
}

// Put replaces the value of a key, whatever it is. The options are those of [client.Client.Put].
func (m *Map[T]) Put(ctx context.Context, key string, value T, opts ...client.PutOption) error {
	return put(ctx, m.c, m.prefix+key, m.codec, value, opts)
}

// Delete deletes a key. It is no error if the key does not exist.
func (m *Map[T]) Delete(ctx context.Context, key string) error {
	_, err := m.c.Delete(ctx, m.prefix+key)
	return err
}

// Update is like [Value.Update] for one key. If the key does not exist, f gets the zero value.
func (m *Map[T]) Update(ctx context.Context, key string, f func(*T) error, conditions ...client.Cmp) (T, error) {
	return update(ctx, m.c, m.prefix+key, m.codec, m.codec.decode, f, conditions)
}

// Changes lead from one state of a [Map] to a later one. No key is in both fields.
type Changes[T any] struct {
	// Put has the keys that were written, with their new values. It is not nil.
	Put map[string]T
	// Deleted has the keys that no longer exist, in their order.
	Deleted []string
}

// Watch first yields all present keys in Put, even if there are none. Then it yields the changes of
// each write, those of a transaction together. If it has to skip writes, it yields their net effect.
//
// A value that does not decode is left out of its Changes. Watch yields a [*DecodeError] for it before
// them, and continues. Any other error is the last one.
func (m *Map[T]) Watch(ctx context.Context) iter.Seq2[Changes[T], error] {
	return func(yield func(Changes[T], error) bool) {
		k := cache.New(m.c, m.prefix)
		defer k.Close()
		first := true
		err := follow(ctx, k, m.prefix, []client.KeysOption{client.WithPrefix()}, func(changed pairs) bool {
			changes, invalid := m.changes(changed)
			for _, err := range invalid {
				if !yield(Changes[T]{}, err) {
					return false
				}
			}
			skip := !first && len(invalid) == len(changed)
			first = false
			return skip || yield(changes, nil)
		})
		if err != nil {
			yield(Changes[T]{}, err)
		}
	}
}

// changes decodes pairs. It also returns the errors of those that it has left out.
func (m *Map[T]) changes(changed pairs) (c Changes[T], invalid []error) {
	c.Put = map[string]T{}
	for _, key := range slices.Sorted(maps.Keys(changed)) {
		kv, name := changed[key], key[len(m.prefix):]
		switch v, err := m.codec.decode(kv); {
		case err != nil:
			invalid = append(invalid, err)
		case kv == nil:
			c.Deleted = append(c.Deleted, name)
		default:
			c.Put[name] = v
		}
	}
	return c, invalid
}
