package client

import (
	"time"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// GetOption configures Get, Scan and OpGet.
type GetOption interface{ applyGet(*rpcpb.RangeRequest) }

// PutOption configures Put and OpPut.
type PutOption interface{ applyPut(*rpcpb.PutRequest) }

// DeleteOption configures Delete and OpDelete.
type DeleteOption interface {
	applyDelete(*rpcpb.DeleteRangeRequest)
}

// CompareOption configures a condition of a transaction.
type CompareOption interface{ applyCompare(*rpcpb.Compare) }

// CompactOption configures Compact.
type CompactOption interface {
	applyCompact(*rpcpb.CompactionRequest)
}

// KeysOption selects several keys instead of one, for Get, Delete, Watch and conditions. The last
// KeysOption of a call takes effect.
type KeysOption struct {
	span func(key []byte) (from, end []byte)
}

// WithPrefix selects all keys with the given key as a prefix, or all keys if it is empty.
func WithPrefix() KeysOption {
	return KeysOption{func(key []byte) (from, end []byte) {
		if len(key) == 0 {
			return []byte{0}, []byte{0}
		}
		return key, PrefixEnd(key)
	}}
}

// WithFromKey selects the given key and all keys after it, or all keys if it is empty.
func WithFromKey() KeysOption {
	return KeysOption{func(key []byte) (from, end []byte) {
		if len(key) == 0 {
			key = []byte{0}
		}
		return key, []byte{0}
	}}
}

// WithRange selects the keys from the given key up to end, without end.
func WithRange(end string) KeysOption {
	return KeysOption{func(key []byte) ([]byte, []byte) { return key, []byte(end) }}
}

// PrefixEnd returns the first key after all keys with a prefix. If there is no such key, it returns
// "\x00", which means no end in the API.
func PrefixEnd(prefix []byte) []byte { return kvpb.PrefixEnd(prefix) }

func (o KeysOption) applyGet(r *rpcpb.RangeRequest)          { r.Key, r.RangeEnd = o.span(r.Key) }
func (o KeysOption) applyDelete(r *rpcpb.DeleteRangeRequest) { r.Key, r.RangeEnd = o.span(r.Key) }
func (o KeysOption) applyCompare(r *rpcpb.Compare)           { r.Key, r.RangeEnd = o.span(r.Key) }
func (o KeysOption) applyWatch(r *watchConfig)               { r.key, r.end = o.span(r.key) }

// PrevKVOption adds the previous pairs to the result of Put, Delete and Watch.
type PrevKVOption struct{}

// WithPrevKV adds the previous pairs to the result: those before the change.
func WithPrevKV() PrevKVOption { return PrevKVOption{} }

func (PrevKVOption) applyPut(r *rpcpb.PutRequest)            { r.PrevKv = true }
func (PrevKVOption) applyDelete(r *rpcpb.DeleteRangeRequest) { r.PrevKv = true }
func (PrevKVOption) applyWatch(r *watchConfig)               { r.prevKV = true }

// RevOption sets the revision of Get and Watch.
type RevOption struct{ rev int64 }

// WithRev makes Get read at a revision, and Watch start with the events of a revision. 0 means the
// current revision.
func WithRev(rev int64) RevOption { return RevOption{rev} }

func (o RevOption) applyGet(r *rpcpb.RangeRequest) { r.Revision = o.rev }
func (o RevOption) applyWatch(r *watchConfig)      { r.rev = o.rev }

// getOption is an option for Get only.
type getOption func(*rpcpb.RangeRequest)

func (f getOption) applyGet(r *rpcpb.RangeRequest) { f(r) }

// WithLimit sets the maximum number of pairs. More in the response reports whether there are
// others. 0 means no limit.
func WithLimit(n int64) GetOption { return getOption(func(r *rpcpb.RangeRequest) { r.Limit = n }) }

// WithSerializable makes one member answer from its own state. That is faster and works without a
// quorum, but the result may be old.
func WithSerializable() GetOption {
	return getOption(func(r *rpcpb.RangeRequest) { r.Serializable = true })
}

// WithKeysOnly omits the values.
func WithKeysOnly() GetOption { return getOption(func(r *rpcpb.RangeRequest) { r.KeysOnly = true }) }

// WithCountOnly returns only the number of keys.
func WithCountOnly() GetOption { return getOption(func(r *rpcpb.RangeRequest) { r.CountOnly = true }) }

// WithModRevBetween selects the pairs with a mod revision from min to max. 0 means no limit.
func WithModRevBetween(min, max int64) GetOption {
	return getOption(func(r *rpcpb.RangeRequest) {
		r.MinModRevision = min
		r.MaxModRevision = max
	})
}

// WithCreateRevBetween selects the pairs with a create revision from min to max. 0 means no limit.
func WithCreateRevBetween(min, max int64) GetOption {
	return getOption(func(r *rpcpb.RangeRequest) {
		r.MinCreateRevision = min
		r.MaxCreateRevision = max
	})
}

// SortTarget is the field by which pairs are sorted.
type SortTarget = rpcpb.RangeRequest_SortTarget

// SortOrder is the direction in which pairs are sorted.
type SortOrder = rpcpb.RangeRequest_SortOrder

// Values for WithSort.
const (
	SortByKey            SortTarget = rpcpb.RangeRequest_KEY
	SortByVersion        SortTarget = rpcpb.RangeRequest_VERSION
	SortByCreateRevision SortTarget = rpcpb.RangeRequest_CREATE
	SortByModRevision    SortTarget = rpcpb.RangeRequest_MOD
	SortByValue          SortTarget = rpcpb.RangeRequest_VALUE

	SortNone    SortOrder = rpcpb.RangeRequest_NONE
	SortAscend  SortOrder = rpcpb.RangeRequest_ASCEND
	SortDescend SortOrder = rpcpb.RangeRequest_DESCEND
)

// WithSort sorts the pairs, by default in the order of their keys. WithLimit takes the first pairs
// after sorting.
func WithSort(by SortTarget, order SortOrder) GetOption {
	return getOption(func(r *rpcpb.RangeRequest) {
		r.SortTarget = by
		r.SortOrder = order
		if by == SortByKey && order == SortAscend {
			r.SortOrder = SortNone // the default order, which the server can read page by page
		}
	})
}

// putOption is an option for Put only.
type putOption func(*rpcpb.PutRequest)

func (f putOption) applyPut(r *rpcpb.PutRequest) { f(r) }

// WithLease attaches the key to a lease. The key is deleted when the lease ends.
func WithLease(id LeaseID) PutOption {
	return putOption(func(r *rpcpb.PutRequest) { r.Lease = int64(id) })
}

// WithTTL deletes the key after d, which must be positive and is rounded up to seconds. The key gets
// a lease of its own, so it cannot also have WithLease or WithIgnoreLease. A later put replaces the
// TTL, or removes it if it has none. The error is errs.ErrPutTTLUnsupported for etcd, and for a
// cluster below format level 4.
func WithTTL(d time.Duration) PutOption {
	return putOption(func(r *rpcpb.PutRequest) {
		if r.TtlSeconds = -1; d > 0 {
			r.TtlSeconds = int64((d-1)/time.Second) + 1
		}
	})
}

// WithIgnoreValue keeps the current value of the key. The given value must be empty, and the key
// must exist.
func WithIgnoreValue() PutOption {
	return putOption(func(r *rpcpb.PutRequest) { r.IgnoreValue = true })
}

// WithIgnoreLease keeps the current lease of the key. The key must exist.
func WithIgnoreLease() PutOption {
	return putOption(func(r *rpcpb.PutRequest) { r.IgnoreLease = true })
}

type compactOption func(*rpcpb.CompactionRequest)

func (f compactOption) applyCompact(r *rpcpb.CompactionRequest) { f(r) }

// WithPhysical makes Compact wait until the member that answers has removed the old revisions from
// its data file.
func WithPhysical() CompactOption {
	return compactOption(func(r *rpcpb.CompactionRequest) { r.Physical = true })
}
