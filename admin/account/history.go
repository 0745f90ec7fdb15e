package account

import (
	"context"
	"errors"
	"fmt"

	"github.com/dustin/go-humanize/english"

	"github.com/coordd/coordd/admin/browse"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/pkg/keytext"
)

// checkHistory returns an error if the tenant could read old values of its prefix, which may be those of a removed
// tenant. It never compacts, because that would discard the history of all others.
func (t *adding) checkHistory(ctx context.Context) error {
	if t.Inherit {
		return nil
	}
	keys := t.keys(t.Prefix)
	count, current, err := keys.Count(ctx, 0)
	if err != nil {
		return err
	}
	found, err := hasOldValues(ctx, keys, current)
	switch {
	case err != nil:
		return fmt.Errorf("cannot check the history of the prefix: %w", err)
	case found:
		step := fmt.Sprintf("choose another --prefix, or wait for a compaction at revision %d or later. "+
			"`coordd compaction %[1]d` does that now, but discards the history of all keys. "+
			"If the values are this tenant's own, set --inherit", current)
		return refuse(step, "the tenant could read deleted or overwritten values in the history of %s", keytext.Key([]byte(t.Prefix)))
	case count > 0:
		t.note("the prefix already has %s, which the tenant can read. To hide them, delete them, and then compact the history.", english.Plural(int(count), "key", ""))
	}
	return nil
}

// hasOldValues reports whether the history up to a revision has a value that was deleted or overwritten.
func hasOldValues(ctx context.Context, keys browse.HistoryKeys, until int64) (bool, error) {
	compacted, err := keys.Compacted(ctx)
	if err != nil {
		return false, err
	}
	events := keys.Follow(ctx, compacted+1)
	defer events.Close()
	errFound := errors.New("found an old value")
	err = events.Until(ctx, until, func(e *kvpb.Event) error {
		if e.Type == kvpb.Event_DELETE || e.Kv.Version > 1 {
			return errFound
		}
		return nil
	})
	if errors.Is(err, errFound) {
		return true, nil
	}
	return false, err
}
