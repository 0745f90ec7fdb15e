// Package keytree lists keys as a tree of folders, for the command ls and the console.
//
// A folder is a prefix that ends with a slash. A level has the keys and the folders directly below a prefix. After the
// first keys of a folder, the next read begins behind that folder, so the cost does not depend on its size.
//
// All reads stay within a [Scope], such as the keys that a user may read. They are ordinary ranges, so they work at
// etcd and through proxies. Each sees the current revision. The package has no goroutines and no locks.
package keytree

import (
	"bytes"
	"context"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// Reader reads a range of keys.
type Reader func(context.Context, *rpcpb.RangeRequest) (*rpcpb.RangeResponse, error)

// Count returns the number of keys in a scope, and the current revision.
func (read Reader) Count(ctx context.Context, sc Scope, serializable bool) (keys, revision int64, err error) {
	for _, s := range sc {
		r := &rpcpb.RangeRequest{CountOnly: true, Serializable: serializable}
		r.Key, r.RangeEnd = s.Bounds()
		resp, err := read(ctx, r)
		if err != nil {
			return 0, 0, err
		}
		keys, revision = keys+resp.Count, resp.GetHeader().GetRevision()
	}
	return keys, revision, nil
}

// First returns the first keys of a scope that is not empty, without values. It also returns the rest
// of the scope.
func (read Reader) First(ctx context.Context, sc Scope, limit int64) (kvs []*kvpb.KeyValue, rest Scope, err error) {
	r := &rpcpb.RangeRequest{KeysOnly: true, Limit: limit}
	r.Key, r.RangeEnd = sc[0].Bounds()
	resp, err := read(ctx, r)
	if err != nil {
		return nil, nil, err
	}
	if n := len(resp.Kvs); resp.More && n > 0 {
		return resp.Kvs, sc.From(After(resp.Kvs[n-1].Key)), nil
	}
	return resp.Kvs, sc[1:], nil
}

// Batch is a good limit for the first read of a level. All but the first key of a folder are read in vain.
const Batch = 25

// Entry is a key or a folder.
type Entry struct {
	Key  []byte
	Span Span             // the key, or all keys of the folder
	Pair *kvpb.KeyValue   // nil for a folder
	Read []*kvpb.KeyValue // the keys of Span that were read; only the last entry of a read may have more
}

// Level reads at most limit keys, and returns their entries in the level below a prefix. It also returns the rest of
// the scope. The scope must not be empty, and its keys must have the prefix.
func (read Reader) Level(ctx context.Context, prefix []byte, sc Scope, limit int64) (found []Entry, rest Scope, err error) {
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
