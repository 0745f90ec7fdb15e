package history

import (
	"context"
	"iter"

	"github.com/coordd/coordd/api/kvpb"
)

// Among scans a range if it has at most spareKeys keys, and keysPerName more for each name in it.
const (
	spareKeys   = 1000
	keysPerName = 16
)

// Among is like [Keys.At], but only for some names, which must be sorted and different. Its cost
// depends on their number, and hardly on the other keys between them.
func (k Keys) Among(ctx context.Context, rev int64, names []string) iter.Seq2[*kvpb.KeyValue, error] {
	return func(yield func(*kvpb.KeyValue, error) bool) {
		if len(names) > 0 {
			k.among(ctx, rev, names, yield)
		}
	}
}

// among scans the range of the names, or each half of them. It reports whether the iteration continues.
func (k Keys) among(ctx context.Context, rev int64, names []string, yield func(*kvpb.KeyValue, error) bool) bool {
	k.Key = names[0]
	k.End = names[len(names)-1] + "\x00"
	count, _, err := k.Count(ctx, rev)
	if err != nil {
		yield(nil, err)
		return false
	}
	if half := len(names) / 2; count > spareKeys+keysPerName*int64(len(names)) {
		return k.among(ctx, rev, names[:half], yield) && k.among(ctx, rev, names[half:], yield)
	}
	for kv, err := range k.At(ctx, rev) {
		if err != nil {
			yield(nil, err)
			return false
		}
		for names[0] < string(kv.Key) { // no key is after the last name
			names = names[1:]
		}
		if names[0] == string(kv.Key) && !yield(kv, nil) {
			return false
		}
	}
	return true
}
