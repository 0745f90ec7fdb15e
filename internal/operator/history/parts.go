package history

import (
	"context"
	"iter"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/internal/operator/keytree"
)

// Parts is several ranges of keys that do not overlap, in their order.
type Parts []Keys

// Within returns the keys that are also in a scope, such as the keys that a user may read. A nil scope is no limit.
func (k Keys) Within(sc keytree.Scope) Parts {
	if sc == nil {
		return Parts{k}
	}
	var parts Parts
	for _, s := range sc.Within(k.Span()) {
		key, end := s.Bounds()
		parts = append(parts, Keys{
			Client:  k.Client,
			Key:     string(key),
			End:     string(end),
			Timeout: k.Timeout,
		})
	}
	return parts
}

// Span returns the keys as a span.
func (k Keys) Span() keytree.Span {
	key, end := k.Range()
	return keytree.RangeSpan([]byte(key), []byte(end))
}

// Count is like [Keys.Count]. If rev is 0, the parts may be counted at different revisions.
func (ps Parts) Count(ctx context.Context, rev int64) (count, current int64, err error) {
	for _, k := range ps {
		var n int64
		if n, current, err = k.Count(ctx, rev); err != nil {
			return 0, 0, err
		}
		count += n
	}
	return count, current, nil
}

// At is like [Keys.At].
func (ps Parts) At(ctx context.Context, rev int64) iter.Seq2[*kvpb.KeyValue, error] {
	return func(yield func(*kvpb.KeyValue, error) bool) {
		for _, k := range ps {
			for kv, err := range k.At(ctx, rev) {
				if !yield(kv, err) || err != nil {
					return
				}
			}
		}
	}
}
