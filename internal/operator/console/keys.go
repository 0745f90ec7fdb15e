package console

import (
	"bytes"
	"context"

	"github.com/coordd/coordd/api/kvpb"
)

const (
	// keysPerPage is the maximum number of entries in a page of keys.
	keysPerPage = 100
	// listBatch is the number of keys in one read of list. All but the first key of a folder are read in vain.
	listBatch = 25
)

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
	r, err := v.readable(ctx, prefixSpan(q.Key))
	if err != nil {
		return nil, err
	}
	p := page[entry]{Total: r.keys, Partial: r.partial}
	var kvs []*kvpb.KeyValue // read and not listed
	rest := r.from(q.Cursor) // not listed
	var size weight
	for len(rest) > 0 && len(p.Items) < keysPerPage && !size.full() && (len(p.Items) == 0 || !v.late()) {
		if len(kvs) == 0 {
			var unread scope
			if kvs, unread, err = v.first(ctx, rest, listBatch); err != nil {
				return nil, err
			} else if len(kvs) == 0 {
				rest = unread
				continue
			}
		}
		e := entry{Key: bytes.Clone(kvs[0].Key), Leased: kvs[0].Lease != 0}
		listed := rangeSpan(e.Key, nil)
		if i := bytes.IndexByte(e.Key[len(q.Key):], '/'); i >= 0 {
			e = entry{Key: e.Key[:len(q.Key)+i+1], Folder: true}
			listed = prefixSpan(e.Key)
			if e.Keys, _, err = v.count(ctx, r.within(listed), true); err != nil {
				return nil, err
			}
		}
		size.add(e.Key)
		p.Items, rest = append(p.Items, e), rest.from(listed.To)
		for len(kvs) > 0 && !listed.endsBefore(kvs[0].Key) {
			kvs = kvs[1:]
		}
	}
	p.Next = rest.cursor()
	return p, nil
}

// search returns the keys with the prefix q.Key whose names contain q.Text. It ignores the case of
// ASCII letters. If keys begin with the text, the first page has only those, as early items.
func (v *visit) search(ctx context.Context, q *query) (any, error) {
	r, err := v.readable(ctx, prefixSpan(q.Key))
	if err != nil {
		return nil, err
	}
	p := page[entry]{Total: r.keys, Partial: r.partial}
	if len(q.Cursor) == 0 && len(q.Text) > 0 {
		if p.Early, err = v.firstEntries(ctx, r.within(prefixSpan(q.Text))); err != nil || len(p.Early) > 0 {
			p.Next = r.cursor()
			return p, err
		}
	}
	text := appendLower(nil, q.Text)
	var name []byte
	var size weight
	p.Next, err = v.scan(ctx, r.from(q.Cursor), func(kv *kvpb.KeyValue) bool {
		if name = appendLower(name[:0], kv.Key); bytes.Contains(name, text) {
			p.Items = append(p.Items, entry{Key: bytes.Clone(kv.Key), Leased: kv.Lease != 0})
			size.add(kv.Key)
		}
		return len(p.Items) < keysPerPage && !size.full()
	})
	if err != nil || p.Next == nil {
		return p, err
	}
	left, _, err := v.count(ctx, r.from(p.Next), true)
	p.Done = fraction(r.keys-left, r.keys)
	return p, err
}

// firstEntries returns at most a page of keys from the first span of a scope.
func (v *visit) firstEntries(ctx context.Context, sc scope) (found []entry, err error) {
	if len(sc) == 0 {
		return nil, nil
	}
	kvs, _, err := v.first(ctx, sc, keysPerPage)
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
