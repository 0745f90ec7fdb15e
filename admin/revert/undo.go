package revert

import (
	"context"
	"slices"

	"github.com/coordd/coordd/api/kvpb"
)

// startUndo starts the watch at the base, and returns the two states of the keys that the base has
// changed. Their counts are estimates.
func (p *Plan) startUndo(ctx context.Context) (old, now state, err error) {
	p.watches = append(p.watches, p.keys.Follow(ctx, p.Base))
	err = p.watches[0].Until(ctx, p.Base, func(e *kvpb.Event) error {
		if e.Kv.Version != 1 {
			old.count++
		}
		if e.Type == kvpb.Event_PUT {
			now.count++
		}
		p.undone = append(p.undone, string(e.Kv.Key))
		return p.reserve(e.Kv.Key)
	})
	slices.Sort(p.undone)
	p.undone = slices.Compact(p.undone)
	old.revision, old.keys = p.Revision, p.keys.Among(ctx, p.Revision, p.undone)
	now.revision, now.keys = p.known, p.keys.Among(ctx, p.known, p.undone)
	return old, now, previewError(err)
}

// includes reports whether a key of the request can be part of the plan.
func (p *Plan) includes(key []byte) bool {
	_, found := slices.BinarySearch(p.undone, string(key))
	return found || !p.request.Undo
}
