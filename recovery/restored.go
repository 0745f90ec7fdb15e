package recovery

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/forming/lineage"
	"github.com/coordd/coordd/internal/forming/splitbrain"
	"github.com/coordd/coordd/pkg/vfs"
)

// mistakenRestore is a stopped member of the cluster that a mistaken restore has created, see [Recovery.InsteadOf].
type mistakenRestore struct {
	dir      string
	origin   uint64
	revision int64
	// replaced is set if the new member takes the directory of this one.
	replaced bool
	lock     io.Closer
}

// openRestored locks the member in d, and reads its data file. The WAL is not needed: the raised revision is in
// the data file before the member serves, and the clock of the successor covers the writes after that.
func openRestored(d, to datadir.Dir) (_ *mistakenRestore, err error) {
	a, err := os.Stat(d.Member())
	if err != nil {
		return nil, fmt.Errorf("cannot read the member of the restored cluster (--instead-of): %w", err)
	}
	b, err := os.Stat(to.Member())
	r := &mistakenRestore{dir: d.Root, replaced: err == nil && os.SameFile(a, b)}
	lock := d.LockToRead
	if r.replaced {
		lock = d.Lock
	}
	if r.lock, err = lock(); err != nil {
		return nil, err
	}
	m, err := apply.Open(d.Data(), apply.Options{Backend: readOnly})
	if err != nil {
		return nil, errors.Join(err, r.lock.Close())
	}
	r.origin = m.Members.Origin()
	r.revision = m.KV.Revision()
	if m.Members.Version() == "" {
		err = fmt.Errorf("the member in %s has never served, so it lacks the revisions of the restored cluster: "+
			"if this command has made it, "+
			"the restore is undone, so start it; otherwise name another member with --instead-of; "+
			"if no restored member has ever served, move the old data directories back and start the members", d.Root)
	}
	if err := errors.Join(err, m.Close()); err != nil {
		return nil, errors.Join(err, r.lock.Close())
	}
	return r, nil
}

// check returns an error if the old data may lack writes, or if the directories were mixed up.
func (r *mistakenRestore) check(first *source, d *data) error {
	swapped, err := splitbrain.Succeeds(vfs.OS(), first.files, r.origin)
	switch {
	case err != nil:
		return err
	case swapped:
		return fmt.Errorf("%s was restored from the cluster of %s, so the two are swapped: "+
			"--from needs the directories from before the restore, and --instead-of one from after it",
			first.dir, r.dir)
	case lineage.Relate(lineage.Cluster{Origin: r.origin}, lineage.Cluster{Origin: d.origin}).OneOrigin():
		return fmt.Errorf("%s and %s belong to the same cluster: "+
			"--from needs the directories from before the restore, and --instead-of one from after it", d.From, r.dir)
	case !d.Complete():
		return fmt.Errorf("the other members of the old cluster may have newer writes: "+
			"name the old data directories of at least %d of its %d members with --from",
			len(d.Voters)/2+1, len(d.Voters))
	}
	return nil
}

// overtake raises the data to the revision of the restored member. Their successor then continues above it, even if
// the restore has used another clock.
func (r *mistakenRestore) overtake(d *data) error {
	if d.revision >= r.revision {
		return nil
	}
	m, err := apply.Open(d.path, apply.Options{Backend: noSync})
	if err != nil {
		return err
	}
	if err = m.KV.Raise(r.revision); err == nil {
		m.Publish()
		err = m.Commit(true)
	}
	return errors.Join(err, m.Close())
}
