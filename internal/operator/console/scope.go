package console

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// span contains the keys from From on, and before To. An empty To is no end.
type span struct {
	From []byte `json:"from,omitempty"`
	To   []byte `json:"to,omitempty"`
}

// rangeSpan returns the span of a range of the API.
func rangeSpan(key, end []byte) span {
	switch string(end) {
	case "":
		return span{key, after(key)}
	case "\x00":
		return span{From: key}
	}
	return span{key, end}
}

// prefixSpan returns the span of the keys with a prefix.
func prefixSpan(prefix []byte) span { return rangeSpan(prefix, kvpb.PrefixEnd(prefix)) }

// span returns the keys that a query is about.
func (q *query) span() span {
	if q.Prefix {
		return prefixSpan(q.Key)
	}
	return rangeSpan(q.Key, nil)
}

// after returns the first key after key.
func after(key []byte) []byte { return append(slices.Clip(key), 0) }

// bounds returns the span as a range of the API.
func (s span) bounds() (key, end []byte) {
	key, end = s.From, s.To
	if len(key) == 0 {
		key = []byte{0}
	}
	if len(end) == 0 {
		end = []byte{0}
	}
	return key, end
}

// endsBefore reports whether key is after all keys of the span.
func (s span) endsBefore(key []byte) bool { return len(s.To) > 0 && bytes.Compare(s.To, key) <= 0 }

// scope is a set of keys. Its spans are in order, and do not touch each other.
type scope []span

// union returns the keys of all spans. It changes the order of spans.
func union(spans []span) scope {
	slices.SortFunc(spans, func(a, b span) int { return bytes.Compare(a.From, b.From) })
	var all scope
	for _, s := range spans {
		switch last := len(all) - 1; {
		case s.endsBefore(s.From):
		case last < 0 || all[last].endsBefore(s.From) && !bytes.Equal(all[last].To, s.From):
			all = append(all, s)
		case len(s.To) == 0 || all[last].endsBefore(s.To):
			all[last].To = s.To
		}
	}
	return all
}

// within returns the keys of the scope that are in outer.
func (sc scope) within(outer span) scope {
	var part scope
	for _, s := range sc {
		if bytes.Compare(s.From, outer.From) < 0 {
			s.From = outer.From
		}
		if len(s.To) == 0 || outer.endsBefore(s.To) {
			s.To = outer.To
		}
		if !s.endsBefore(s.From) {
			part = append(part, s)
		}
	}
	return part
}

// covers reports whether the scope contains all keys of s.
func (sc scope) covers(s span) bool {
	first, _ := s.bounds()
	return slices.ContainsFunc(sc, func(x span) bool {
		return bytes.Compare(x.From, first) <= 0 && (len(x.To) == 0 || s.endsBefore(x.To))
	})
}

// from returns the keys of the scope from key on.
func (sc scope) from(key []byte) scope { return sc.within(span{From: key}) }

// is reports whether the error of a call is target.
func is(err, target error) bool { return err != nil && errors.Is(grpcerr.FromStatus(err), target) }

// denied reports whether the error of a call means that the user lacks a permission.
func denied(err error) bool { return is(err, errs.ErrPermissionDenied) }

// readable is the part of a span that the user may read.
type readable struct {
	scope
	partial  bool  // whether that is not the whole span
	keys     int64 // number of keys
	revision int64 // current revision; 0 if the scope is empty
}

// readable returns the part of s that the user may read. It follows the roles, because each refusal would be
// a line in the audit log. Only if they are unknown, it has to try.
func (v *visit) readable(ctx context.Context, s span) (readable, error) {
	rights, err := v.rights(ctx)
	if err != nil {
		return readable{}, err
	}
	r := readable{scope: scope{s}}
	if !rights.unknown && !rights.read.covers(s) {
		r.scope, r.partial = rights.read.within(s), true
	}
	if r.keys, r.revision, err = v.count(ctx, r.scope, false); rights.unknown && denied(err) {
		return readable{partial: true}, nil
	}
	return r, err
}

// count returns the number of keys in a scope, and the current revision.
func (v *visit) count(ctx context.Context, sc scope, serializable bool) (keys, revision int64, err error) {
	for _, s := range sc {
		r := &rpcpb.RangeRequest{CountOnly: true, Serializable: serializable}
		r.Key, r.RangeEnd = s.bounds()
		resp, err := v.kv.Range(ctx, r)
		if err != nil {
			return 0, 0, err
		}
		keys, revision = keys+resp.Count, resp.GetHeader().GetRevision()
	}
	return keys, revision, nil
}

// first returns the first keys of a scope that is not empty, without values. It also returns the rest
// of the scope.
func (v *visit) first(ctx context.Context, sc scope, limit int64) (kvs []*kvpb.KeyValue, rest scope, err error) {
	r := &rpcpb.RangeRequest{KeysOnly: true, Limit: limit}
	r.Key, r.RangeEnd = sc[0].bounds()
	resp, err := v.kv.Range(ctx, r)
	if err != nil {
		return nil, nil, err
	}
	if n := len(resp.Kvs); resp.More && n > 0 {
		return resp.Kvs, sc.from(after(resp.Kvs[n-1].Key)), nil
	}
	return resp.Kvs, sc[1:], nil
}

// scanBatch is the number of keys in one read of scan.
const scanBatch = 4000

// scan calls each for the keys of a scope, without values, until each returns false or the time is over. It
// returns the key at which to continue, or nil at the end.
func (v *visit) scan(ctx context.Context, sc scope, each func(*kvpb.KeyValue) bool) (next []byte, err error) {
	for len(sc) > 0 {
		kvs, rest, err := v.first(ctx, sc, scanBatch)
		if err != nil {
			return nil, err
		}
		for _, kv := range kvs {
			if !each(kv) {
				return shortCursor(after(kv.Key)), nil
			}
		}
		if sc = rest; v.late() {
			break
		}
	}
	return sc.cursor(), nil
}

// cursor returns the first key of the scope, or nil if it is empty.
func (sc scope) cursor() []byte {
	if len(sc) == 0 {
		return nil
	}
	key, _ := sc[0].bounds()
	return shortCursor(key)
}

// shortCursor returns a cursor that fits into a request. For a longer key, it skips the keys that begin with
// the same maxKeyBytes+1 bytes.
func shortCursor(key []byte) []byte {
	if len(key) <= maxKeyBytes+1 {
		return key
	}
	return prefixSpan(key[:maxKeyBytes+1]).To
}
