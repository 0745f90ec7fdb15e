package ctl

import (
	"context"
	"errors"
	"fmt"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/cmd/coordd/internal/output"
	"github.com/coordd/coordd/internal/operator/history"
)

// warnOfPredecessor says what a new tenant can read of the earlier users of its prefix.
func warnOfPredecessor(ctx context.Context, prefix history.Keys, p *output.Printer) {
	count, current, err := prefix.Count(ctx, 0)
	if count > 0 {
		fmt.Fprintf(p.ErrOut, "Note: the prefix already has %s, which the tenant can read. "+
			"To hide them, delete them, and then compact the history.\n", keyCount(count))
	}
	var found bool
	if err == nil {
		found, err = hasOldValues(ctx, prefix, current)
	}
	if err != nil {
		p.Note("Note: could not check the history of the prefix: %v. "+
			"If the prefix was used before, the tenant can read its old values until a compaction.", err)
	} else if found {
		fmt.Fprintf(p.ErrOut, "Warning: the tenant can read deleted or overwritten values in the history of its prefix. "+
			"If they are not its own, hand out its login only after a compaction at revision %d or later. "+
			"`coordd compaction %[1]d` does that now, but discards the history of all keys.\n", current)
	}
}

// hasOldValues reports whether the history up to a revision has a value that was deleted or overwritten.
func hasOldValues(ctx context.Context, keys history.Keys, until int64) (bool, error) {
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
