package typed

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/clock"
)

// ErrConditionFailed is returned by a write if one of its conditions is false.
var ErrConditionFailed = errors.New("typed: a condition of the update is false")

// DecodeError is the error for a stored value that is no JSON of the expected type, or that an
// option of its [Value] or [Map] refuses.
type DecodeError struct {
	// Key is the whole key, with the prefix of a Map.
	Key string
	// Err is the error of encoding/json, or of the option.
	Err error
}

// Error returns the key and the cause.
func (e *DecodeError) Error() string {
	return fmt.Sprintf("typed: cannot decode the value of %q: %v: put a valid value, or delete the key", e.Key, e.Err)
}

// Unwrap returns Err.
func (e *DecodeError) Unwrap() error { return e.Err }

// conflicts bounds the waits between the attempts of an update.
var conflicts = clock.Backoff{Min: 2 * time.Millisecond, Max: 500 * time.Millisecond}

// codec converts between values and their stored form.
type codec[T any] interface {
	encode(key string, v T) ([]byte, error)
	// encodeUpdate is encode for an update. old is the stored form of the value before it, or nil.
	encodeUpdate(key string, v T, old []byte) ([]byte, error)
	decode(kv *kvpb.KeyValue) (T, error)
}

// plain is the codec without options.
type plain[T any] struct{}

func (plain[T]) encode(key string, v T) ([]byte, error) {
	data, err := json.Marshal(&v) // the pointer has all methods of T
	if err != nil {
		return nil, fmt.Errorf("typed: cannot encode a value for %q: %w", key, err)
	}
	return data, nil
}

func (plain[T]) encodeUpdate(key string, v T, old []byte) ([]byte, error) {
	return merge(key, v, old, nil)
}

// merge returns old with the changes that lead to v. It refuses a value that the next update could not read. A program
// that only puts may use such a type, without options.
func merge[T any](key string, v T, old, defaults []byte) ([]byte, error) {
	data, err := plain[T]{}.encode(key, v)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(data, new(T)); err != nil {
		return nil, fmt.Errorf("typed: cannot write the value for %q, because its type could not read the new value: %w", key, err)
	}
	if data, err = mergeJSON(reflect.TypeFor[T](), data, old, defaults); err != nil {
		return nil, fmt.Errorf("typed: cannot write the value for %q: %w", key, err)
	}
	return data, nil
}

func (plain[T]) decode(kv *kvpb.KeyValue) (T, error) {
	var v, zero T
	if err := unmarshalJSON(kv.Value, &v); err != nil {
		return zero, &DecodeError{Key: string(kv.Key), Err: err}
	}
	return v, nil
}

// get returns the pair of a key, or nil if there is none.
func get(ctx context.Context, c *client.Client, key string) (*kvpb.KeyValue, error) {
	r, err := c.Get(ctx, key)
	if err != nil || len(r.Kvs) == 0 {
		return nil, err
	}
	return r.Kvs[0], nil
}

// store writes the keys of a Value or a Map.
type store[T any] struct {
	c     *client.Client
	codec codec[T]
	// conditions must hold for each write.
	conditions []client.Cmp
}

func (s store[T]) put(ctx context.Context, key string, v T, opts []client.PutOption) error {
	data, err := s.codec.encode(key, v)
	switch {
	case err != nil:
	case len(s.conditions) > 0:
		_, err = s.commit(ctx, key, client.OpPut(key, string(data), opts...))
	default:
		_, err = s.c.Put(ctx, key, string(data), opts...)
	}
	return err
}

// update changes the value of a key with f. valueOf returns the value of a pair, which may be nil. initial is the
// stored form of that value for a missing key, or nil.
func (s store[T]) update(
	ctx context.Context, key string, initial []byte, valueOf func(*kvpb.KeyValue) (T, error), f func(*T) error,
) (zero T, _ error) {
	for attempt := 0; ; attempt++ {
		old, err := get(ctx, s.c, key)
		if err != nil {
			return zero, err
		}
		v, err := valueOf(old)
		if err == nil {
			err = f(&v)
		}
		if err != nil {
			return zero, err
		}
		before := initial
		if old != nil {
			before = old.Value
		}
		data, err := s.codec.encodeUpdate(key, v, before)
		if err != nil {
			return zero, err
		}
		switch replaced, err := s.replace(ctx, key, old, data); {
		case err != nil:
			return zero, err
		case replaced:
			return v, nil
		}
		if err := conflicts.Wait(ctx, attempt); err != nil {
			return zero, err
		}
	}
}

// replace writes a value if the key still has the pair old, and reports whether it has.
func (s store[T]) replace(ctx context.Context, key string, old *kvpb.KeyValue, value []byte) (bool, error) {
	var opts []client.PutOption
	if old.GetLease() != 0 {
		opts = append(opts, client.WithIgnoreLease())
	}
	unchanged := []client.Cmp{client.ModRevision(key).Equal(old.GetModRevision())}
	write := []client.Op{client.OpPut(key, string(value), opts...)}
	r, err := s.commit(ctx, key, client.OpTxn(unchanged, write, nil))
	return r.GetResponseTxn().GetSucceeded(), err
}

// commit runs an operation on a key if the conditions are true.
func (s store[T]) commit(ctx context.Context, key string, op client.Op) (*rpcpb.ResponseOp, error) {
	r, err := s.c.Txn(ctx).If(s.conditions...).Then(op).Commit()
	if err != nil {
		return nil, err
	}
	if !r.Succeeded {
		return nil, fmt.Errorf("%w: key %q", ErrConditionFailed, key)
	}
	return r.Responses[0], nil
}
