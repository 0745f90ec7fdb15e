package mirror

import (
	"context"
	"errors"
	"fmt"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
)

// ErrExtraKeys ends a Run whose first comparison finds keys that only the destination has. They may belong to another
// program, so the mirror changes nothing until [KeepExtra] or [DeleteExtra] says what to do with them.
var ErrExtraKeys = errors.New("mirror: the destination has keys that the source lacks")

// extraPolicy is what a comparison does with the keys that only the destination has.
type extraPolicy int

const (
	// deleteOwn deletes them once a comparison has found none, and returns ErrExtraKeys before that.
	deleteOwn extraPolicy = iota
	keepExtra
	deleteExtra
)

// KeepExtra makes a comparison keep those keys of the copy that the source does not have. Deletes
// that the mirror did not receive as events are then missing in the copy. OnMissed reports them.
func KeepExtra() Option { return func(m *Mirror) { m.extra = keepExtra } }

// DeleteExtra makes even the first comparison delete those keys of the copy that the source does not have.
func DeleteExtra() Option { return func(m *Mirror) { m.extra = deleteExtra } }

// checkExtra returns ErrExtraKeys if a comparison could delete keys of another program without DeleteExtra.
func (r *run) checkExtra(ctx context.Context) error {
	for failures := 0; r.m.extra == deleteOwn && !r.m.ownsCopy; failures++ {
		err := r.findExtra(ctx)
		if err == nil {
			break
		}
		if !errors.Is(err, errs.ErrCompacted) || retries.Wait(ctx, failures) != nil {
			return err
		}
	}
	r.m.ownsCopy = r.m.ownsCopy || r.m.extra != keepExtra
	return nil
}

// findExtra returns ErrExtraKeys with the first key that only the destination has, or nil if there is none.
func (r *run) findExtra(ctx context.Context) error {
	first, err := r.m.to.Get(ctx, *r.m.copy, client.WithPrefix(), client.WithKeysOnly(), client.WithLimit(1))
	if err != nil {
		return fmt.Errorf("mirror: read the copy: %w", err)
	}
	if len(first.Kvs) == 0 {
		return nil
	}
	source, copied, err := r.scan(ctx, 0, 0)
	if err != nil {
		return err
	}
	for c, err := range r.differences(source, copied, new(landmark)) {
		if err != nil {
			return err
		}
		if !c.remove {
			continue
		}
		// The extra keys may be those of the source itself.
		if err := r.checkChange(ctx, c.key); err != nil {
			return err
		}
		return fmt.Errorf("%w, such as %.100q: add the option KeepExtra or DeleteExtra, or choose another prefix with Into",
			ErrExtraKeys, c.key)
	}
	return nil
}
