package browse

import (
	"context"
	"errors"
	"iter"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/pkg/fanout"
)

// Among scans a range if it has at most spareKeys keys, and keysPerName more for each name in it.
const (
	spareKeys   = 1000
	keysPerName = 16
)

// Among is like [HistoryKeys.At], but only for some names, which must be sorted and different. Its cost
// depends on their number, and hardly on the other keys between them.
func (k HistoryKeys) Among(ctx context.Context, rev int64, names []string) iter.Seq2[*kvpb.KeyValue, error] {
	return func(yield func(*kvpb.KeyValue, error) bool) {
		if len(names) > 0 {
			k.among(ctx, rev, names, yield)
		}
	}
}

// among scans the range of the names. If that has too many other keys, it divides the names, or reads them singly. It
// reports whether the iteration continues.
func (k HistoryKeys) among(ctx context.Context, rev int64, names []string, yield func(*kvpb.KeyValue, error) bool) bool {
	k.Key = names[0]
	k.End = names[len(names)-1] + "\x00"
	count, _, err := k.Count(ctx, rev)
	if err != nil {
		yield(nil, err)
		return false
	}
	if half := len(names) / 2; count > spareKeys+keysPerName*int64(len(names)) {
		if len(names) <= fanout.Width {
			return k.singly(ctx, rev, names, yield)
		}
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

// singly is like among, with one call for each name.
func (k HistoryKeys) singly(ctx context.Context, rev int64, names []string, yield func(*kvpb.KeyValue, error) bool) bool {
	err := fanout.Each(ctx, names, func(ctx context.Context, name string) (*kvpb.KeyValue, error) {
		kv, _, err := k.Get(ctx, []byte(name), rev)
		return kv, err
	}, func(_ string, kv *kvpb.KeyValue) error {
		if kv != nil && !yield(kv, nil) {
			return errStopped
		}
		return nil
	})
	if err != nil && !errors.Is(err, errStopped) {
		yield(nil, err)
	}
	return err == nil
}
