package mirror

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
)

// probeTime is the time limit for deleting the key of sharesKeys.
const probeTime = 5 * time.Second

// checkOverlap returns an error if the mirror would copy its copies without end, or delete its source. revision
// is a recent revision of the source.
func (r *run) checkOverlap(ctx context.Context, revision int64) error {
	source, dest := r.m.source, *r.m.copy
	inside, around := strings.HasPrefix(dest, source), strings.HasPrefix(source, dest)
	overlap := (inside || around) && r.m.from == r.m.to
	if !overlap && (inside || around && !r.m.keep) {
		var err error
		if overlap, err = r.sharesKeys(ctx, max(source, dest), revision); err != nil {
			return fmt.Errorf("mirror: check whether the copy is in the source: %w", err)
		}
	}
	if overlap {
		return fmt.Errorf("mirror: prefixes %q and %q overlap in one cluster: choose another cluster or prefix for the copy", source, dest)
	}
	return nil
}

// sharesKeys reports whether both clients see the same keys below a prefix. Equal cluster ids do not prove that:
// clusters with equal flags have them, and so have namespaces. If the revisions agree, too, a temporary key decides.
func (r *run) sharesKeys(ctx context.Context, prefix string, before int64) (_ bool, err error) {
	key := prefix + "\x00mirror/" + r.id
	to, err := r.m.to.Get(ctx, key)
	if errors.Is(err, errs.ErrPermissionDenied) { // with From, the permission to write is enough for a mirror
		return false, nil
	}
	if err != nil || to.Header.ClusterId != r.cluster || to.Header.Revision < before {
		return false, err
	}
	if from, err := r.m.from.Get(ctx, key); err != nil || from.Header.Revision < to.Header.Revision {
		return false, err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeTime)
		defer cancel()
		err = errors.Join(err, r.repeat(ctx, client.OpDelete(key)))
	}()
	if err := r.repeat(ctx, client.OpPut(key, "")); err != nil {
		return false, err
	}
	from, err := r.m.from.Get(ctx, key)
	return len(from.GetKvs()) > 0, err
}

// repeat sends an idempotent operation to the cluster of the copy until its outcome is known.
func (r *run) repeat(ctx context.Context, op client.Op) error {
	for failures := 0; ; failures++ {
		_, err := r.m.to.Txn(ctx).Then(op).Commit()
		if !errors.Is(err, client.ErrUnknownOutcome) || retries.Wait(ctx, failures) != nil {
			return err
		}
	}
}
