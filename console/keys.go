package console

import (
	"bytes"
	"context"

	"github.com/coordd/coordd/admin/browse"
	"github.com/coordd/coordd/api/kvpb"
)

// keysPerPage is the maximum number of entries in a page of keys.
const keysPerPage = 100

// entry is a key, or a folder: a prefix that ends with a slash.
type entry struct {
	Key    []byte `json:"key"`
	Folder bool   `json:"folder,omitempty"`
	Keys   int64  `json:"keys,omitempty"` // number of readable keys in a folder
	Leased bool   `json:"leased,omitempty"`
}

// list returns the keys and the folders in the folder q.Key. It skips the contents of each folder, so its
// cost does not depend on their size.
func (v *visit) list(ctx context.Context, q *query) (any, error) {
	r, err := v.readable(ctx, browse.PrefixSpan(q.Key))
	if err != nil {
		return nil, err
	}
	p := page[entry]{Total: r.keys, Partial: r.partial}
	var found []browse.Entry // read and not listed
	rest := r.From(q.Cursor) // not listed
	var size weight
	longest := 1 // of the keys that were read
	for len(rest) > 0 && len(p.Items) < keysPerPage && !size.full() {
		if len(found) == 0 {
			if len(p.Items) > 0 && v.late() {
				break
			}
			// Each entry so far pays for a batch, so many small folders need few reads.
			limit := max(browse.TreeBatch, min(browse.TreeBatch*len(p.Items), pageBytes/longest))
			var unread browse.Scope
			if found, unread, err = v.reader().Level(ctx, q.Key, rest, int64(limit)); err != nil {
				return nil, err
			} else if len(found) == 0 {
				rest = unread
				continue
			}
		}
		next := found[0]
		e := entry{Key: bytes.Clone(next.Key), Folder: next.Pair == nil, Leased: next.Pair.GetLease() != 0}
		for _, kv := range next.Read {
			longest = max(longest, len(kv.Key))
		}
		if e.Folder && len(found) > 1 { // only the last entry of a read may have more keys
			e.Keys = int64(len(next.Read))
		} else if e.Folder {
			if e.Keys, _, err = v.reader().Count(ctx, r.Within(next.Span), true); err != nil {
				return nil, err
			}
		}
		size.add(e.Key)
		p.Items = append(p.Items, e)
		rest = rest.From(next.Span.To)
		found = found[1:]
	}
	p.Next = cursorOf(rest)
	return p, nil
}

// search returns the keys with the prefix q.Key whose names contain q.Text. It ignores the case of
// ASCII letters. If keys begin with the text, the first page has only those, as early items.
func (v *visit) search(ctx context.Context, q *query) (any, error) {
	r, err := v.readable(ctx, browse.PrefixSpan(q.Key))
	if err != nil {
		return nil, err
	}
	p := page[entry]{Total: r.keys, Partial: r.partial}
	if len(q.Cursor) == 0 && len(q.Text) > 0 {
		if p.Early, err = v.firstEntries(ctx, r.Within(browse.PrefixSpan(q.Text))); err != nil || len(p.Early) > 0 {
			p.Next = cursorOf(r.Scope)
			return p, err
		}
	}
	text := appendLower(nil, q.Text)
	var name []byte
	var size weight
	p.Next, err = v.scan(ctx, r.From(q.Cursor), func(kv *kvpb.KeyValue) bool {
		if name = appendLower(name[:0], kv.Key); bytes.Contains(name, text) {
			p.Items = append(p.Items, entry{Key: bytes.Clone(kv.Key), Leased: kv.Lease != 0})
			size.add(kv.Key)
		}
		return len(p.Items) < keysPerPage && !size.full()
	})
	if err != nil || p.Next == nil {
		return p, err
	}
	left, _, err := v.reader().Count(ctx, r.From(p.Next), true)
	p.Done = fraction(r.keys-left, r.keys)
	return p, err
}

// firstEntries returns at most a page of keys from the first span of a scope.
func (v *visit) firstEntries(ctx context.Context, sc browse.Scope) (found []entry, err error) {
	if len(sc) == 0 {
		return nil, nil
	}
	kvs, _, err := v.reader().First(ctx, sc[:1], keysPerPage)
	var size weight
	for i := 0; i < len(kvs) && !size.full(); i++ {
		found = append(found, entry{Key: kvs[i].Key, Leased: kvs[i].Lease != 0})
		size.add(kvs[i].Key)
	}
	return found, err
}

// appendLower appends text with its ASCII letters in lower case. bytes.ToLower would change bytes that
// are not UTF-8.
func appendLower(to, text []byte) []byte {
	for _, c := range text {
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		to = append(to, c)
	}
	return to
}
