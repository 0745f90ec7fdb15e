package typed

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/backoff"
)

// ErrConditionFailed is returned by Update if one of its conditions is false.
var ErrConditionFailed = errors.New("typed: a condition of the update is false")

// DecodeError is the error for a stored value that is no JSON of the expected type, or that an
// option of its [Value] refuses.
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
var conflicts = backoff.Policy{Min: 2 * time.Millisecond, Max: 500 * time.Millisecond}

// codec converts between values and their stored form.
type codec[T any] interface {
	// encode returns the stored form of v. old is the stored form that an update has read, or nil.
	encode(key string, v T, old []byte) ([]byte, error)
	decode(kv *kvpb.KeyValue) (T, error)
}

// plain is the codec without options.
type plain[T any] struct{}

func (plain[T]) encode(key string, v T, _ []byte) ([]byte, error) {
	data, err := json.Marshal(&v) // the pointer has all methods of T
	if err != nil {
		return nil, fmt.Errorf("typed: cannot encode a value for %q: %w", key, err)
	}
	return data, nil
}

// decode returns the value of a pair, or the zero value if kv is nil or there is an error.
func (plain[T]) decode(kv *kvpb.KeyValue) (T, error) {
	var v, zero T
	if kv == nil {
		return zero, nil
	}
	if err := json.Unmarshal(kv.Value, &v); err != nil {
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

func put[T any](ctx context.Context, c *client.Client, key string, form codec[T], v T, opts []client.PutOption) error {
	data, err := form.encode(key, v, nil)
	if err == nil {
		_, err = c.Put(ctx, key, string(data), opts...)
	}
	return err
}

// update changes the value of a key with f. valueOf returns the value of a pair, which may be nil.
func update[T any](
	ctx context.Context, c *client.Client, key string, form codec[T], valueOf func(*kvpb.KeyValue) (T, error),
	f func(*T) error, conditions []client.Cmp,
) (zero T, _ error) {
	for attempt := 0; ; attempt++ {
		old, err := get(ctx, c, key)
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
		data, err := form.encode(key, v, old.GetValue())
		if err != nil {
			return zero, err
		}
		switch replaced, err := replace(ctx, c, key, old, data, conditions); {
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
func replace(
	ctx context.Context, c *client.Client, key string, old *kvpb.KeyValue, value []byte, conditions []client.Cmp,
) (bool, error) {
	var opts []client.PutOption
	if old.GetLease() != 0 {
		opts = append(opts, client.WithIgnoreLease())
	}
	unchanged := []client.Cmp{client.ModRevision(key).Equal(old.GetModRevision())}
	write := []client.Op{client.OpPut(key, string(value), opts...)}
	r, err := c.Txn(ctx).If(conditions...).Then(client.OpTxn(unchanged, write, nil)).Commit()
	if err != nil {
		return false, err
	}
	if !r.Succeeded {
		return false, fmt.Errorf("%w: key %q", ErrConditionFailed, key)
	}
	return r.Responses[0].GetResponseTxn().GetSucceeded(), nil
}
