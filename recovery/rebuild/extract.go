package rebuild

// This file copies the state of one source, so that an operator can see what a rebuild from it would contain.

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/pkg/vfs"
)

// Extraction describes a call of [Extract]. Both functions are required.
type Extraction struct {
	// From is the directory of a stopped member, or kept files. Its Root may also be a snapshot or a data file.
	From datadir.Dir
	// Force accepts a damaged source that can still be read.
	Force    bool
	Progress func(stage string, done, size int64)
	Warn     func(text string)
}

// Extract writes the state of a source, with the entries of its WAL, to a new data file. It does not change the source.
func Extract(ctx context.Context, e Extraction, path string) error {
	r := new(rebuilding)
	r.Dir.FS = vfs.OS()
	r.Progress = e.Progress
	// The separate WAL of kept files has the same dated name, within the member's --wal-dir.
	kept := filepath.Join(e.From.WAL, filepath.Base(absolute(e.From.Root)))
	if e.From.WAL != "" && layout.MayExist(kept) {
		e.From.WAL = kept
	}
	defer func() {
		for _, s := range r.sources {
			s.close()
		}
	}()
	s, err := r.addPath(ctx, e.From)
	if err != nil {
		return err
	}
	if s.Running {
		return fmt.Errorf("a member runs in %s: stop it, or open a file from `coordd snapshot save`", s.Path)
	}
	if s.noWAL {
		return fmt.Errorf("there is no WAL of coordd in %s: name its directory with --wal-dir, "+
			"or open %s, which may lack the latest writes", e.From.Source().WALDir(), s.data)
	}
	s.verify(ctx, &r.Machine)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case s.unopened:
		return fmt.Errorf("cannot open %s: %s", s.Path, s.Problem)
	case s.Problem != "" && !e.Force:
		return fmt.Errorf("cannot open %s: %s; to see what is still readable, add --force to `coordd backup open`", s.Path, s.Problem)
	case s.Problem != "":
		e.Warn(s.Problem + ". Keys and values may be wrong or missing.")
	case s.accuses(s):
		e.Warn("the alarm CORRUPT names this member, so its keys may be wrong.")
	}
	if err := r.copyData(ctx, s, path); err != nil {
		return err
	}
	return r.applyEntries(ctx, s.after(s.applied), path)
}
