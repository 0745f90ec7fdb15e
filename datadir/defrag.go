package datadir

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
)

// Defragment returns free space of the data file of a stopped member to the file system. It returns
// the size of the file before and after, in bytes.
func (d Dir) Defragment(ctx context.Context) (before, after int64, err error) {
	switch _, err := os.Stat(d.Data()); {
	case vfs.ReplaceInterrupted(d.Data()):
		// Lock puts the file back.
	case errors.Is(err, os.ErrNotExist):
		return 0, 0, fmt.Errorf("there is no member in %s: %w", d.Root, err)
	case err != nil:
		return 0, 0, fmt.Errorf("cannot read the data file: %w", err)
	}
	lock, err := d.Lock()
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	b, err := backend.Open(d.Data(), backend.Options{})
	if err != nil {
		return 0, 0, err
	}
	before, _ = b.Size()
	err = b.Defragment(ctx, backend.Sweep{})
	after, _ = b.Size()
	return before, after, errors.Join(err, b.Close())
}
