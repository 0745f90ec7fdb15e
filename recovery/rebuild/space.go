package rebuild

// This file tells a dry run whether the disk has room for the new data file.

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
)

// checkSpace returns the error with which the copy of a source's data file would fail on a full disk. If only the
// archive's logs may not fit, the plan warns: they also have the writes that were compacted since.
func (r *rebuilding) checkSpace(ctx context.Context, s *Source) error {
	size, known := r.sizeOf(ctx, s)
	if !known {
		// The rebuild itself reports a source that cannot be read.
		return nil
	}
	// A wiped machine may lack the data directory.
	dir := r.Dir.Root
	for !layout.MayExist(dir) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	if err := vfs.CheckSpace(r.Dir.FS.Free, dir, size); err != nil || s.Kind != Archive {
		return err
	}
	for _, log := range s.replay.Window.LogsBetween(s.replay.Snapshot.At.Index+1, s.replay.Until) {
		size += log.Size
	}
	r.plan.LittleSpace = vfs.CheckSpace(r.Dir.FS.Free, dir, size) != nil
	return nil
}

// sizeOf returns the size of the data in the file of a source. It reads only the beginning, so the member may run.
func (r *rebuilding) sizeOf(ctx context.Context, s *Source) (size int64, known bool) {
	if s.Kind == Archive {
		enough := errors.New("the size is known")
		err := r.Archive.ReadSnapshot(ctx, s.replay.Snapshot, func(declared int64) (io.Writer, error) {
			size = declared
			return nil, enough
		})
		return size, errors.Is(err, enough)
	}
	f, err := os.Open(s.data)
	if err != nil {
		return 0, false
	}
	defer f.Close() // error ignored: The file is only read.
	const metaPages = 65 << 10
	head, err := io.ReadAll(io.LimitReader(f, metaPages))
	size, known = backend.DeclaredSize(head)
	return size, known && err == nil
}
