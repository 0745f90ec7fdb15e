package replay

import (
	"context"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/archive"
)

// EachEntry calls visit with each entry of a window after an index, in order and without a gap. It holds only a few
// logs in memory, and returns the first error, including one of visit.
func EachEntry(
	ctx context.Context, a *archive.Archive, w *archive.Window, after uint64, visit func(*raftpb.Entry) error,
) error {
	end := w.End().Index
	for part, err := range readAhead(ctx, a, w, indexRange{after, end}) {
		if err != nil {
			return err
		}
		if part.From.Index > after {
			break
		}
		for _, e := range part.entries {
			if err := visit(e); err != nil {
				return err
			}
			after++
		}
	}
	if after < end {
		return fmt.Errorf("%s lacks the entries after %d", a.Location, after)
	}
	return nil
}
