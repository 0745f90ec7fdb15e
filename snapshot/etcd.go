package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/lazy"
)

// Etcd is a release of etcd for which snapshots can be converted.
type Etcd struct{ storageVersion string }

var etcdRelease = lazy.Regexp(`^v?(3\.[5-7])(\.\d+(-\w+)?)?$`)

// ParseEtcd returns the release with a version such as "3.6" or "v3.6.5".
func ParseEtcd(version string) (Etcd, error) {
	switch parts := etcdRelease().FindStringSubmatch(version); {
	case parts == nil:
		return Etcd{}, fmt.Errorf("cannot write a snapshot for etcd %q; choose 3.5, 3.6 or 3.7", version)
	case parts[1] == "3.5":
		return Etcd{}, nil
	default:
		return Etcd{parts[1] + ".0"}, nil
	}
}

// Convert writes a snapshot for this release to w, with the same keys, revisions, leases and users as the
// file at scratch. That is a snapshot or data file which the caller has checked. Convert changes it, so it
// must be a copy.
func (e Etcd) Convert(ctx context.Context, w io.Writer, scratch string) error {
	o := backend.Options{NoSync: true}
	m, err := apply.Open(scratch, apply.Options{Backend: o})
	if err != nil {
		return useAnother(err)
	}
	if err := errors.Join(cmp.Or(prepareForEtcd(ctx, m), verifyLast(ctx, m)), m.Close()); err != nil {
		return err
	}
	if err := backend.ToEtcd(scratch, e.storageVersion, o); err != nil {
		return err
	}
	b, err := backend.Open(scratch, backend.Options{ReadOnly: true})
	if err != nil {
		return err
	}
	image, err := b.Snapshot()
	if err == nil {
		err = errors.Join(WriteSum(w, image), image.Close())
	}
	return errors.Join(err, b.Close())
}

// verifyLast compares the data with their checksum, before the conversion removes it.
func verifyLast(ctx context.Context, m *apply.Machine) error {
	image, err := m.Backend.Snapshot()
	if err != nil {
		return err
	}
	return errors.Join(image.Verify(ctx, backend.Sweep{}), image.Close())
}

// prepareForEtcd removes the state that etcd would refuse or misread.
func prepareForEtcd(ctx context.Context, m *apply.Machine) error {
	// Early releases of 3.5 take a raised revision only from a finished compaction.
	for m.CompactStep(10_000) {
		if err := errors.Join(context.Cause(ctx), m.CommitIfDue()); err != nil {
			return err
		}
	}
	// Without checkpoints, which is its default, etcd renews a lease only to the stored remaining time.
	for _, l := range m.Leases.List() {
		m.Leases.Checkpoint(l.ID, 0)
	}
	var members []member.Member
	for _, one := range m.Members.Members() {
		members = append(members, *one)
	}
	m.LowerLevel(member.FirstLevel)
	// This removes the cluster version, the outcomes of writes and the alarms of the members.
	return m.Found(m.Position().Index, m.Position().Term, members, false)
}

// Copy checks the snapshot at path as [Restore] does, and copies its data to a new file. It fails when ctx ends.
func Copy(ctx context.Context, to, path string, progress Progress) error {
	err := Restoring{Path: path, Progress: progress}.fill(ctx, to)
	if err != nil && !errors.Is(err, os.ErrExist) {
		_ = os.Remove(to) // the first error matters
	}
	return err
}
