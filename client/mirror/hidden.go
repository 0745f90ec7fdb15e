package mirror

import (
	"context"
	"errors"
	"strings"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
)

// This file finds an overlap from the data. That is needed if a proxy may hide a namespace, because the names of the
// prefixes then say nothing. A namespace changes only the start of a name, so the searches compare the ends.

// findCopyInSource returns an error if a temporary key in the copy appears anywhere in the source.
func (r *run) findCopyInSource(ctx context.Context) error {
	end := temporary + r.id
	return r.withProbe(ctx, *r.m.copy+end, func() error {
		source, err := r.m.from.Scan(ctx, r.m.source, client.WithPrefix(), client.WithKeysOnly())
		if err != nil {
			return errUnchecked(err)
		}
		for kv, err := range source.All() {
			if err != nil {
				return errUnchecked(err)
			}
			if dest, found := strings.CutSuffix(string(kv.Key), end); found {
				return errOverlap(r.m.source, dest)
			}
		}
		return nil
	})
}

// findSourceInCopy looks for the first key of the source among the keys of the copy, and passes each place where the
// source may be to surrounds. An empty source cannot be found, but has nothing to lose. The search then stays due.
func (r *run) findSourceInCopy(ctx context.Context) error {
	resp, err := r.m.from.Get(ctx, r.m.source, client.WithPrefix(), client.WithKeysOnly(), client.WithLimit(1))
	if err != nil || len(resp.Kvs) == 0 {
		return errUnchecked(err)
	}
	first := resp.Kvs[0]
	copied, err := r.m.to.Scan(ctx, *r.m.copy, client.WithPrefix(), client.WithKeysOnly(), client.WithRev(resp.Header.Revision))
	if errors.Is(err, errs.ErrFutureRev) || errors.Is(err, errs.ErrPermissionDenied) {
		// The copy is in another cluster, or the user may not read it, and so cannot compare and delete either.
		r.searchDue = false
		return nil
	}
	if err != nil {
		return errUnchecked(err)
	}
	for kv, err := range copied.All() {
		if err != nil {
			return errUnchecked(err)
		}
		place, found := strings.CutSuffix(string(kv.Key), string(first.Key[len(r.m.source):]))
		if !found || kv.ModRevision != first.ModRevision || !strings.HasPrefix(place, *r.m.copy) {
			continue
		}
		o := overlap{atSource: r.m.source, atCopy: place, err: errOverlap(place, *r.m.copy)}
		if err := r.surrounds(ctx, o); err != nil {
			return err
		}
	}
	r.searchDue = false
	return nil
}
