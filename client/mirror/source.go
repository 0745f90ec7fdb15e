package mirror

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/services/keyspace"
)

// ErrSourceReplaced ends a Run if the source was rebuilt, is in another namespace, or has lost data. The copy may
// then have the only remaining data, so the mirror leaves it as it is.
var ErrSourceReplaced = errors.New("mirror: the source was replaced, or has lost data")

// checkInterval is the time between two checks of the source. A watch does not notice that its source was replaced: it
// waits until the new one reaches its revision.
const checkInterval = 5 * time.Second

// identity describes a source. A revision has a meaning only together with it.
type identity struct {
	// Cluster is the id of the source. Clusters that were set up with the same flags share it.
	Cluster uint64 `json:"cluster"`
	// Origin distinguishes such clusters. It is missing with etcd, behind older proxies, and in records up to 0.7.0.
	Origin string `json:"origin,omitempty"`
	// Namespace is that of the source. Without an origin, a proxy may hide a part of it.
	Namespace []byte `json:"namespace,omitempty"`
}

// same reports whether both are known to be the same source.
func (a identity) same(b identity) bool {
	return a.Origin != "" && a.Origin == b.Origin && a.Cluster == b.Cluster && string(a.Namespace) == string(b.Namespace)
}

// view returns what the source has announced.
func (a identity) view() keyspace.View {
	return keyspace.View{Origin: a.Origin, Namespace: string(a.Namespace), Known: a.Origin != ""}
}

// changeTo returns the proof that b is another source, or "" if there is none.
func (a identity) changeTo(b identity) string {
	switch {
	case a.Cluster != b.Cluster:
		return fmt.Sprintf("its cluster id is %x, but was %x", b.Cluster, a.Cluster)
	case a.Origin != "" && b.Origin != "" && a.Origin != b.Origin:
		return "it is another cluster with the same id"
	case a.Origin == "" && len(a.Namespace) == 0:
		// Older records and proxies omit the namespace.
		return ""
	}
	return namespaceChange(a.view(), b.view())
}

// identify returns the identity of the source, and its current revision.
func (r *run) identify(ctx context.Context) (identity, int64, error) {
	head, err := r.m.from.Get(ctx, r.m.source+"\x00", client.WithCountOnly())
	if err != nil {
		return identity{}, 0, fmt.Errorf("mirror: read the source: %w", err)
	}
	view, err := keyspace.Announced(ctx, r.m.from)
	if err != nil {
		return identity{}, 0, fmt.Errorf("mirror: identify the source: %w", err)
	}
	return identity{head.Header.ClusterId, view.Origin, []byte(view.Namespace)}, head.Header.Revision, nil
}

// continuation returns rev if the mirror can follow from that revision of an earlier source, or 0 if it must compare.
// The copy was complete up to rev when its own cluster was at copyRev.
func (r *run) continuation(ctx context.Context, earlier identity, rev, copyRev int64) (_ int64, err error) {
	if change := earlier.changeTo(r.source); change != "" {
		if earlier.Cluster != r.source.Cluster || r.looksRestored(ctx, earlier, r.source, rev) {
			return 0, nil
		}
		return 0, r.errReplaced(change)
	}
	if rev == 0 {
		return 0, nil
	}
	// Only a run that still follows the source changes the record again. Checking each of its records would take so
	// long that this run could never replace one.
	if !r.checked {
		r.checked = true
		if r.accepted, err = r.canFollow(ctx, earlier, rev, copyRev); err != nil {
			return 0, err
		}
	}
	if earlier.same(r.source) || r.accepted {
		return rev, nil
	}
	return 0, nil
}

// looksRestored reports whether a new source has the namespace of the earlier one, and has compacted its revision rev.
// Each restore and recovery does that, and the mirror then compares as after any compaction.
func (r *run) looksRestored(ctx context.Context, earlier, now identity, rev int64) bool {
	if namespaceChange(earlier.view(), now.view()) != "" {
		return false
	}
	_, err := r.m.from.Get(ctx, r.m.source+"\x00", client.WithCountOnly(), client.WithRev(max(rev, 1)))
	return errors.Is(err, errs.ErrCompacted)
}

// canFollow reports whether a revision of an earlier source is one of the current source.
func (r *run) canFollow(ctx context.Context, earlier identity, rev, copyRev int64) (bool, error) {
	// Another run may have advanced the record beyond r.head.
	_, head, err := r.identify(ctx)
	switch {
	case err != nil:
		return false, err
	case rev == r.m.begin-1:
		// From may name a future revision.
		return true, nil
	case head < rev:
		return false, r.errBehind(head, rev)
	case earlier.same(r.source):
		return true, nil
	}
	matches, err := r.matches(ctx, rev, copyRev)
	switch {
	case errors.Is(err, errs.ErrCompacted):
		return false, nil
	case errors.Is(err, errs.ErrPermissionDenied):
		// Following needs no permission to read the copy.
		return true, nil
	case err == nil && !matches && !r.m.keep:
		// A comparison could empty the copy. With KeepExtra it deletes nothing, and OnMissed reports it.
		return false, r.errReplaced(fmt.Sprintf("its keys of revision %d differ from the copy (or somebody has edited the copy)", rev))
	}
	return matches, err
}

// matches reports whether the copy had at copyRev what the source had at rev. With From, older keys need not be copied.
func (r *run) matches(ctx context.Context, rev, copyRev int64) (bool, error) {
	source, copied, err := r.scan(ctx, rev, copyRev)
	if err != nil {
		return false, err
	}
	for c, err := range r.differences(source, copied) {
		if err != nil || c.revision >= r.m.begin {
			return false, err
		}
	}
	return true, nil
}

// errBehind returns the error for a source at revision head, of which the mirror has seen a later revision.
func (r *run) errBehind(head, seen int64) error {
	return r.errReplaced(fmt.Sprintf("it is at revision %d, but was at %d", head, seen))
}

// errReplaced returns ErrSourceReplaced with a reason and the next step.
func (r *run) errReplaced(reason string) error {
	step := "start a new mirror"
	if r.m.key != "" {
		step = fmt.Sprintf("delete the progress key %q at the destination, and %s", r.m.key, step)
	}
	return fmt.Errorf("%w: %s. Check the source, and save the copy if you need its data. "+
		"To overwrite the copy, %s", ErrSourceReplaced, reason, step)
}
