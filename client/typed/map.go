package typed

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/cache"
)

// Map is all keys below a prefix, with values of type T. Its methods take and return keys without
// the prefix. Create it with [NewMap].
type Map[T any] struct {
	prefix string
	each   *Value[T] // has the client, the options and the conditions of all keys
}

// NewMap returns the map below a prefix, which usually ends with a slash. NewMap does not call the cluster.
func NewMap[T any](c *client.Client, prefix string) *Map[T] {
	return &Map[T]{prefix, &Value[T]{
		store: store[T]{c: c, codec: plain[T]{}},
		key:   prefix,
	}}
}

// WithDefaults is like [Value.WithDefaults] for each key. Get and Update also use the defaults for a
// missing key, without validation. So the defaults may lack a field that each stored value needs.
func (m *Map[T]) WithDefaults(defaults T) *Map[T] {
	each := *m.each
	each.initial, each.err = plain[T]{}.encode(m.prefix, defaults)
	return &Map[T]{m.prefix, each.WithDefaults()}
}

// WithValidation is like [Value.WithValidation] for each key that exists.
func (m *Map[T]) WithValidation(check func(T) error) *Map[T] {
	return &Map[T]{m.prefix, m.each.WithValidation(check)}
}

// WithUnknownKept is like [Value.WithUnknownKept] for each key.
func (m *Map[T]) WithUnknownKept(report func(error)) *Map[T] {
	return &Map[T]{m.prefix, m.each.WithUnknownKept(report)}
}

// WithUnknownRefused is like [Value.WithUnknownRefused] for each key.
func (m *Map[T]) WithUnknownRefused() *Map[T] { return &Map[T]{m.prefix, m.each.WithUnknownRefused()} }

// WithStrictUTF8 is like [Value.WithStrictUTF8] for each key.
func (m *Map[T]) WithStrictUTF8() *Map[T] { return &Map[T]{m.prefix, m.each.WithStrictUTF8()} }

// If is like [Value.If]. The conditions apply to Put, Update and Delete.
func (m *Map[T]) If(conditions ...client.Cmp) *Map[T] {
	return &Map[T]{m.prefix, m.each.If(conditions...)}
}

// valueOf returns the value of a pair. If kv is nil, that is the defaults or the zero value.
func (m *Map[T]) valueOf(kv *kvpb.KeyValue) (zero T, _ error) {
	switch {
	case kv != nil:
		return m.each.codec.decode(kv)
	case m.each.err != nil || m.each.initial == nil:
		return zero, m.each.err
	}
	return plain[T]{}.decode(&kvpb.KeyValue{Key: []byte(m.prefix), Value: m.each.initial})
}

// Get returns the value of a key, and reports whether the key exists.
func (m *Map[T]) Get(ctx context.Context, key string) (value T, exists bool, err error) {
	kv, err := get(ctx, m.each.c, m.prefix+key)
	if err == nil {
		value, err = m.valueOf(kv)
	}
	return value, kv != nil, err
}

// All returns all keys and values at one revision. If some values do not decode, it returns the
// others, and an error that wraps a [*DecodeError] for each.
func (m *Map[T]) All(ctx context.Context) (map[string]T, error) {
	scan, err := m.each.c.Scan(ctx, m.prefix, client.WithPrefix())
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
	return changes.Put, errors.Join(inOrder(invalid)...)
}

// Put replaces the value of a key, whatever it is. The options are those of [client.Client.Put].
func (m *Map[T]) Put(ctx context.Context, key string, value T, opts ...client.PutOption) error {
	return m.each.put(ctx, m.prefix+key, value, opts)
}

// Delete deletes a key. It is no error if the key does not exist.
func (m *Map[T]) Delete(ctx context.Context, key string) error {
	if len(m.each.conditions) > 0 {
		_, err := m.each.commit(ctx, m.prefix+key, client.OpDelete(m.prefix+key))
		return err
	}
	_, err := m.each.c.Delete(ctx, m.prefix+key)
	return err
}

// Update is like [Value.Update] for one key. If the key does not exist, f gets the defaults or the zero value.
func (m *Map[T]) Update(ctx context.Context, key string, f func(*T) error, conditions ...client.Cmp) (T, error) {
	return m.each.If(conditions...).update(ctx, m.prefix+key, m.each.initial, m.valueOf, f)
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
		first := true
		err := m.follow(ctx, func(changed pairs, _ bool) bool {
			changes, invalid := m.changes(changed)
			for _, err := range inOrder(invalid) {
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

func (m *Map[T]) follow(ctx context.Context, f visitor) error {
	if m.each.err != nil {
		return m.each.err
	}
	return follow(ctx, cache.New(m.each.c, m.prefix), m.prefix, []client.KeysOption{client.WithPrefix()}, f)
}

// changes decodes pairs. It also returns the errors of those that it has left out.
func (m *Map[T]) changes(changed pairs) (c Changes[T], invalid map[string]error) {
	c.Put = map[string]T{}
	invalid = map[string]error{}
	for _, key := range slices.Sorted(maps.Keys(changed)) {
		kv, name := changed[key], key[len(m.prefix):]
		switch v, err := m.valueOf(kv); {
		case err != nil:
			invalid[name] = err
		case kv == nil:
			c.Deleted = append(c.Deleted, name)
		default:
			c.Put[name] = v
		}
	}
	return c, invalid
}

// inOrder returns errors in the order of their keys.
func inOrder(byKey map[string]error) (all []error) {
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		all = append(all, byKey[key])
	}
	return all
}
