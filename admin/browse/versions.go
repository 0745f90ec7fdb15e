package browse

import (
	"context"
	"errors"
	"iter"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
)

// Versions iterates over the versions of one key up to revision last, the newest first. It ends at a
// revision at which the key does not exist, at the compacted revision, and after the first error. Each
// version is one read, while a watch would read the rows of all keys.
func (k HistoryKeys) Versions(ctx context.Context, key []byte, last int64) iter.Seq2[*kvpb.KeyValue, error] {
	return func(yield func(*kvpb.KeyValue, error) bool) {
		for rev := last; rev > 0; {
			kv, _, err := k.Get(ctx, key, rev)
			if err != nil && !errors.Is(err, errs.ErrCompacted) {
				yield(nil, err)
			}
			if kv == nil || !yield(kv, nil) {
				return
			}
			rev = kv.ModRevision - 1
		}
	}
}
