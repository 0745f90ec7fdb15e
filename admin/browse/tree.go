package browse

// This file lists keys as a tree of folders, for the command ls and the console.
//
// A folder is a prefix that ends with a slash. A level has the keys and the folders directly below a prefix. After the
// first keys of a folder, the next read begins behind that folder, so the cost does not depend on its size.
//
// All reads stay within a [Scope], such as the keys that a user may read. They are ordinary ranges, so they work at
// etcd and through proxies. Each sees the current revision. The spans of a scope are read concurrently, with package
// fanout. A [TreeReader] has no locks.

import (
	"bytes"
	"context"
	"errors"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/pkg/fanout"
)

// TreeReader reads a range of keys. Several goroutines call it at the same time.
type TreeReader func(context.Context, *rpcpb.RangeRequest) (*rpcpb.RangeResponse, error)

// Count returns the number of keys in a scope, and the current revision.
func (read TreeReader) Count(ctx context.Context, sc Scope, serializable bool) (keys, revision int64, err error) {
	err = read.countEach(ctx, sc, serializable, func(_ Span, resp *rpcpb.RangeResponse) error {
		keys += resp.Count
		revision = max(revision, resp.GetHeader().GetRevision())
		return nil
	})
	if err != nil {
		return 0, 0, err
	}
	return keys, revision, nil
}

// countEach counts the keys of each span, and passes the responses to use.
func (read TreeReader) countEach(
	ctx context.Context, sc Scope, serializable bool, use func(Span, *rpcpb.RangeResponse) error,
) error {
	return fanout.Each(ctx, sc, func(ctx context.Context, s Span) (*rpcpb.RangeResponse, error) {
		r := &rpcpb.RangeRequest{CountOnly: true, Serializable: serializable}
		r.Key, r.RangeEnd = s.Bounds()
		return read(ctx, r)
	}, use)
}

// errEnough ends the reads of further spans.
var errEnough = errors.New("the limit is reached")

// First returns some of the first keys of a scope that is not empty, without values. It returns at most limit keys, and
// also the rest of the scope.
func (read TreeReader) First(ctx context.Context, sc Scope, limit int64) (kvs []*kvpb.KeyValue, rest Scope, err error) {
	requests, rest, err := read.divide(ctx, sc, limit)
	if err != nil {
		return nil, nil, err
	}
	err = fanout.Each(ctx, requests, read, func(_ *rpcpb.RangeRequest, resp *rpcpb.RangeResponse) error {
		kvs = append(kvs, resp.Kvs...)
		if n := len(resp.Kvs); resp.More && n > 0 {
			rest = sc.From(After(resp.Kvs[n-1].Key))
			return errEnough
		}
		return nil
	})
	if err != nil && !errors.Is(err, errEnough) {
		return nil, nil, err
	}
	return kvs, rest, nil
}

// divide returns the requests for the first spans of a scope that have keys, and the later spans. The limits of the
// requests are at most limit together, so they can run at the same time.
func (read TreeReader) divide(
	ctx context.Context, sc Scope, limit int64,
) (requests []*rpcpb.RangeRequest, rest Scope, err error) {
	rest = sc
	add := func(s Span, keys int64) error {
		if rest = rest[1:]; keys == 0 {
			return nil
		}
		r := &rpcpb.RangeRequest{KeysOnly: true, Limit: min(keys, limit)}
		r.Key, r.RangeEnd = s.Bounds()
		requests = append(requests, r)
		if limit -= r.Limit; limit == 0 {
			return errEnough
		}
		return nil
	}
	if len(sc) == 1 {
		err = add(sc[0], limit)
	} else {
		err = read.countEach(ctx, sc[:min(len(sc), maxSpans)], false, func(s Span, resp *rpcpb.RangeResponse) error {
			return add(s, resp.Count)
		})
	}
	if err != nil && !errors.Is(err, errEnough) {
		return nil, nil, err
	}
	return requests, rest, nil
}

// maxSpans is the largest number of spans that First reads.
const maxSpans = 4 * fanout.Width

// TreeBatch is a good limit for the first read of a level. All but the first key of a folder are read in vain.
const TreeBatch = 25

// Entry is a key or a folder.
type Entry struct {
	Key  []byte
	Span Span             // the key, or all keys of the folder
	Pair *kvpb.KeyValue   // nil for a folder
	Read []*kvpb.KeyValue // the keys of Span that were read; only the last entry of a read may have more
}

// Level reads at most limit keys, and returns their entries in the level below a prefix. It also returns the rest of
// the scope. The scope must not be empty, and its keys must have the prefix.
func (read TreeReader) Level(ctx context.Context, prefix []byte, sc Scope, limit int64) (found []Entry, rest Scope, err error) {
	kvs, rest, err := read.First(ctx, sc, limit)
	if found = Entries(prefix, kvs); len(found) > 0 {
		rest = rest.From(found[len(found)-1].Span.To)
	}
	return found, rest, err
}

// Entries returns the entries of the level below a prefix for some keys, which must be sorted and have the prefix.
func Entries(prefix []byte, kvs []*kvpb.KeyValue) (found []Entry) {
	for len(kvs) > 0 {
		key, n := kvs[0].Key, 1
		var e Entry
		if i := bytes.IndexByte(key[len(prefix):], '/'); i >= 0 {
			e.Key = key[:len(prefix)+i+1]
			e.Span = PrefixSpan(e.Key)
		} else {
			e = Entry{Key: key, Span: RangeSpan(key, nil), Pair: kvs[0]}
		}
		for n < len(kvs) && !e.Span.endsBefore(kvs[n].Key) {
			n++
		}
		e.Read = kvs[:n]
		kvs = kvs[n:]
		found = append(found, e)
	}
	return found
}
