package replay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/backup/archive"
	"github.com/coordd/coordd/internal/disk/layout"
	"github.com/coordd/coordd/internal/forming/splitbrain"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/snapshot"
)

// Restore creates an initial member of a new cluster, as [snapshot.Restore] does. It ignores the fields of r that
// describe a file. The ids follow from the position, so members with different data form no cluster.
func Restore(ctx context.Context, a *archive.Archive, plan archive.Plan, r snapshot.Restoring, o Options) (n datadir.New, s State, err error) {
	// Check the options first, because the replay can take long.
	if _, err := r.Founder(""); err != nil {
		return n, s, err
	}
	err = r.Dir.RestoreWith(func(dir string) (datadir.New, error) {
		path := filepath.Join(dir, layout.ReplayedData)
		// An interrupted attempt may have left the file.
		if err := os.RemoveAll(path); err != nil {
			return n, err
		}
		if s, err = Build(ctx, a, plan, path, o); err != nil {
			return n, err
		}
		data := s.Position.String()
		if s.Cut {
			data += fmt.Sprint("/", s.Revision)
		}
		n, err = r.Founder(data)
		n.Fill = func(to string) error { return os.Rename(path, to) }
		if r.AsCopy {
			n.Fill = splitbrain.FillAsCopy(n.Fill)
		}
		return n, err
	}, datadir.Options{})
	return n, s, err
}

// WriteSnapshot writes a data file of [Build] to w, as a snapshot.
func WriteSnapshot(w io.Writer, path string) error {
	b, err := backend.Open(path, backend.Options{ReadOnly: true})
	if err != nil {
		return err
	}
	image, err := b.Snapshot()
	if err == nil {
		image.VerifyOnWrite(context.Background(), backend.Sweep{}, func(damage error) error { return damage })
		err = errors.Join(snapshot.WriteSum(w, image), image.Close())
	}
	return errors.Join(err, b.Close())
}
