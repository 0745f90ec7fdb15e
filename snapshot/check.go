package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"time"

	"github.com/coordd/coordd/mvcc/backend"
)

// ErrDamaged is wrapped by the errors for a snapshot whose checksum or contents are wrong.
var ErrDamaged = errors.New("is damaged")

// Check opens the file at path and calls [File.Check]. The SHA-256 of a snapshot cannot replace that: it also
// matches data that were damaged before the snapshot was saved. progress may be nil.
func Check(ctx context.Context, path string, progress Progress) error {
	return check(ctx, path, backend.Sweep{Progress: progress})
}

// check is Check with the hooks of its only sweep.
func check(ctx context.Context, path string, hooks backend.Sweep) error {
	hooks.Pace = func(int) error { return context.Cause(ctx) }
	f, err := open(path, time.Second, hooks)
	if err == nil {
		err = errors.Join(f.Check(ctx), f.Close())
	}
	if err == nil || ctx.Err() != nil || errors.As(err, new(*fs.PathError)) || errors.As(err, new(syscall.Errno)) {
		return err
	}
	return fmt.Errorf("the snapshot %w: %w", ErrDamaged, err)
}
