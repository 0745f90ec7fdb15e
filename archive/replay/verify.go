package replay

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/mvcc"
)

// Verify replays all of a window that can be restored, from each snapshot to the next one. It compares the keys with
// those of that snapshot. It uses path for one data file at a time, and returns the last state.
func Verify(ctx context.Context, a *archive.Archive, w *archive.Window, path string, o Options) (State, error) {
	var all State
	var want mvcc.Hash
	for i, b := range w.Snapshots {
		r, err := load(ctx, a, b, path, o)
		if err != nil {
			return State{}, err
		}
		plan := archive.Plan{Window: w, Until: w.End().Index}
		if i+1 < len(w.Snapshots) {
			plan.Until = w.Snapshots[i+1].At.Index
		}
		if i > 0 {
			err = r.compare(ctx, b, want)
		}
		if err == nil {
			err = r.run(ctx, plan)
		}
		if err == nil && i+1 < len(w.Snapshots) {
			want, err = r.m.KV.HashKV(ctx, 0)
		}
		if err := errors.Join(err, r.m.Close(), os.Remove(path)); err != nil {
			return State{}, err
		}
		r.state.Entries += all.Entries
		r.state.Checksums += all.Checksums
		all = r.state
	}
	return all, nil
}

// compare compares the keys of the snapshot that was just loaded with the result of the replay before it.
func (r *replayer) compare(ctx context.Context, b archive.Snapshot, want mvcc.Hash) error {
	got, err := r.m.KV.HashKV(ctx, 0)
	if err == nil && got.Rev == want.Rev && got.Compacted == got.Rev {
		// The hashes are not comparable: the replay has hashed the rows from before that compaction, see HashKV.
		return nil
	}
	if r.state.Checksums++; err == nil && got != want {
		return r.differs(fmt.Errorf("%w: the entries before %s/%s lead to other keys than it has", ErrDiffers, r.a.Location, b.Name()))
	}
	return err
}
