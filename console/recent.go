package console

import (
	"bytes"
	"slices"

	"github.com/coordd/coordd/api/kvpb"
)

const (
	revisionsPerPage   = 25
	changesPerRevision = 10
)

// revision summarizes what one revision has done to the keys of a scope.
type revision struct {
	Revision int64    `json:"revision,string"`
	Time     *moment  `json:"time,omitempty"`
	Puts     int      `json:"puts"`
	Deletes  int      `json:"deletes"`
	Changes  []change `json:"changes"` // the first ones
	// size measures Changes.
	size weight
}

// change is a put or a deletion, without the value.
type change struct {
	Key     []byte `json:"key"`
	Version int64  `json:"version"` // 0 for a deletion
	Size    int    `json:"size"`
	Expired bool   `json:"expired,omitempty"` // whether the TTL of the key has caused the deletion
}

// recent contains the newest revisions of some events, the newest first.
type recent []*revision

// add adds an event. Events may have any order.
func (r *recent) add(e *kvpb.Event) {
	kv := e.GetKv()
	i := slices.IndexFunc(*r, func(x *revision) bool { return x.Revision <= kv.GetModRevision() })
	if i < 0 {
		i = len(*r)
	}
	if i == len(*r) || (*r)[i].Revision != kv.GetModRevision() {
		*r = slices.Insert(*r, i, &revision{Revision: kv.GetModRevision()})
	}
	x := (*r)[i]
	if e.Type == kvpb.Event_DELETE {
		x.Deletes++
	} else {
		x.Puts++
	}
	if len(x.Changes) < changesPerRevision && !x.size.full() {
		x.Changes = append(x.Changes, change{bytes.Clone(kv.GetKey()), kv.GetVersion(), len(kv.GetValue()), e.Expired})
		x.size.add(kv.GetKey())
	}
	if n := r.pageEnd(); n > 0 {
		*r = slices.Delete(*r, n, len(*r))
	}
}

// pageEnd returns the number of revisions that fill a page, or 0 if there is room for more.
func (r recent) pageEnd() int {
	var size weight
	for i, x := range r {
		if size += x.size; size.full() || i+1 == revisionsPerPage {
			return i + 1
		}
	}
	return 0
}
