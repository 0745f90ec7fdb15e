package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/services/keyspace"
)

// probeTime is the time limit for deleting the key of sharesKey.
const probeTime = 5 * time.Second

// checkOverlap returns an error if the mirror would copy its copies without end, or delete its source. revision
// is a recent revision of the source.
func (r *run) checkOverlap(ctx context.Context, revision int64) error {
	if r.m.from == r.m.to {
		if strings.HasPrefix(r.m.source, *r.m.copy) || strings.HasPrefix(*r.m.copy, r.m.source) {
			return errOverlap(r.m.source, *r.m.copy)
		}
		return nil
	}
	if maybe, err := r.maybeOneCluster(ctx, revision); err != nil || !maybe {
		return errUnchecked(err)
	}
	from, err := keyspace.Of(ctx, r.m.from)
	if err != nil {
		return errUnchecked(err)
	}
	to, err := keyspace.Of(ctx, r.m.to)
	if err != nil {
		return errUnchecked(err)
	}
	if (!from.Known || !to.Known) && !r.sameEndpoints() {
		return errUnchecked(fmt.Errorf("both have the same cluster id and revision, and %w", keyspace.ErrUnknown))
	}
	o := &overlap{from.Namespace, to.Namespace, from.Namespace + r.m.source, to.Namespace + *r.m.copy}
	inside, around := strings.HasPrefix(o.dest, o.source), strings.HasPrefix(o.source, o.dest)
	if inside || around && !r.m.keep {
		return r.probe(ctx, o)
	}
	if around {
		r.around = o
	}
	return nil
}

// overlap describes prefixes that overlap if they are in one cluster.
type overlap struct {
	fromNamespace, toNamespace string
	source, dest               string // full names
}

// probe returns an error if the prefixes are in one cluster.
func (r *run) probe(ctx context.Context, o *overlap) error {
	key := max(o.source, o.dest) + temporary + r.id
	if shared, err := r.sharesKey(ctx, key[len(o.fromNamespace):], key[len(o.toNamespace):]); err != nil || !shared {
		return errUnchecked(err)
	}
	return errOverlap(o.source, o.dest)
}

// checkChange returns an error if a key of the copy is in the source. With KeepExtra, a copy may surround its source,
// as with etcdctl. That is harmless until a key repeats the prefix: without a/, the key a/a/x would overwrite a/x.
func (r *run) checkChange(ctx context.Context, key string) error {
	o := r.around
	if o == nil || !strings.HasPrefix(o.toNamespace+key, o.source) {
		return nil
	}
	r.around = nil
	return r.probe(ctx, o)
}

// sameEndpoints reports whether both clients connect to the same addresses. A hidden namespace is then the same for
// both, and does not matter. The endpoint of client.NewFromConn is only a label, without the colon of an address.
func (r *run) sameEndpoints() bool {
	from := r.m.from.Endpoints()
	return slices.Equal(from, r.m.to.Endpoints()) && strings.Contains(strings.Join(from, ""), ":")
}

// errOverlap returns the error for prefixes that overlap.
func errOverlap(source, dest string) error {
	return fmt.Errorf("mirror: prefixes %q and %q overlap in one cluster: choose another cluster or prefix for the copy", source, dest)
}

// errUnchecked returns the error of a check for overlap that has failed with err, or nil if err is nil.
func errUnchecked(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("mirror: cannot check whether the copy overlaps the source: %w", err)
}

// maybeOneCluster reports whether both clients see the same cluster id and revision. That is no proof: so do the
// clients of two new clusters with equal flags. before is a recent revision of the source.
func (r *run) maybeOneCluster(ctx context.Context, before int64) (bool, error) {
	to, err := r.m.to.Get(ctx, *r.m.copy+temporary)
	if errors.Is(err, errs.ErrPermissionDenied) {
		// With From, a mirror only needs the permission to read its record.
		to, err = r.m.to.Get(ctx, cmp.Or(r.m.key, temporary))
	}
	if err != nil {
		return false, fmt.Errorf("read the copy: %w", err)
	}
	if to.Header.ClusterId != r.source.Cluster || to.Header.Revision < before {
		return false, nil
	}
	_, after, err := r.identify(ctx)
	return after >= to.Header.Revision, err
}

// sharesKey writes a temporary key at the copy, and reports whether the source then has it under the name atSource.
func (r *run) sharesKey(ctx context.Context, atSource, key string) (_ bool, err error) {
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeTime)
		defer cancel()
		err = errors.Join(err, r.repeat(ctx, client.OpDelete(key)))
	}()
	if err := r.repeat(ctx, client.OpPut(key, "")); err != nil {
		return false, err
	}
	from, err := r.m.from.Get(ctx, atSource)
	return len(from.GetKvs()) > 0, err
}

// repeat sends an idempotent operation to the cluster of the copy until its outcome is known.
func (r *run) repeat(ctx context.Context, op client.Op, conditions ...client.Cmp) error {
	for failures := 0; ; failures++ {
		_, err := r.m.to.Txn(ctx).If(conditions...).Then(op).Commit()
		if !errors.Is(err, client.ErrUnknownOutcome) || retries.Wait(ctx, failures) != nil {
			return err
		}
	}
}
