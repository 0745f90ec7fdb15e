package gateway

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"

	"github.com/coordd/coordd/api/rpcpb"
)

// This file leads from one page of a list to the next.

// maxNextBytes is the maximum length of a path that contains the last key of a page. Members and reverse proxies limit
// the length of paths, and a key can be far longer.
const maxNextBytes = 4 << 10

// nextPage returns the path of the keys after last, as of a revision. changed is the revision of that key.
func (k *keyRequest) nextPage(last []byte, changed, revision int64) string {
	path := KeepDots(k.URL.EscapedPath()) + "?"
	next := k.query
	next.Del("at")
	next.Del("cursor")
	next.Set("revision", strconv.FormatInt(revision, 10))
	next.Set("after", string(last))
	if query := next.Encode(); len(path)+len(query) <= maxNextBytes {
		return path + query
	}
	next.Del("after")
	next.Set("cursor", cursorOf(last, changed))
	return path + next.Encode()
}

// KeepDots returns an escaped path in which clients do not resolve the segments . and .. of a key. It escapes the slash
// before them, because browsers also resolve escaped dots.
func KeepDots(path string) string {
	var b strings.Builder
	for segment := range strings.SplitSeq(strings.TrimPrefix(path, "/"), "/") {
		if segment == "." || segment == ".." {
			b.WriteString("%2F" + segment)
		} else {
			b.WriteString("/" + segment)
		}
	}
	return b.String()
}

// cursorOf returns a short name for a key whose last change has the revision changed.
func cursorOf(key []byte, changed int64) string {
	return fmt.Sprintf("%d-%x", changed, sha256.Sum256(key))
}

// errCursor is the error for a cursor that names no key of the list.
var errCursor = badRequest("parameter cursor does not belong to this list: use the path in the field next as it is")

// lastKey returns the key after which a page of the list r begins, or nil for the first page.
func (k *keyRequest) lastKey(r *rpcpb.RangeRequest) ([]byte, error) {
	after := k.query.Get("after")
	switch {
	case k.query.Has("cursor"):
		return k.keyOf(k.query.Get("cursor"), r)
	case after == "":
		return nil, nil
	case !strings.HasPrefix(after, string(k.key)): // a proxy may permit only some paths
		return nil, badRequest("parameter after must begin with the key in the path")
	}
	return []byte(after), nil
}

// keyOf returns the key of the list r that has a cursor. The keys of one revision come from one request, so there are
// few candidates.
func (k *keyRequest) keyOf(cursor string, r *rpcpb.RangeRequest) ([]byte, error) {
	number, _, _ := strings.Cut(cursor, "-")
	changed, err := strconv.ParseInt(number, 10, 64)
	if err != nil || changed == 0 {
		return nil, errCursor
	}
	resp, err := k.kv.Range(k.Context(), &rpcpb.RangeRequest{
		Key:            r.GetKey(),
		RangeEnd:       r.GetRangeEnd(),
		Revision:       r.GetRevision(),
		Serializable:   r.GetSerializable(),
		KeysOnly:       true,
		MinModRevision: changed,
		MaxModRevision: changed,
	})
	if err != nil {
		return nil, err
	}
	for _, kv := range resp.GetKvs() {
		if cursorOf(kv.GetKey(), changed) == cursor {
			return kv.GetKey(), nil
		}
	}
	return nil, errCursor
}
