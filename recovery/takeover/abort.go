package takeover

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/wal"
)

// Abort returns the directory of a stopped member to etcd, and reports whether a takeover had changed it.
//
// A bound member does not know whether the others already serve. With force, the caller vouches that none does.
func Abort(data datadir.Dir, force bool) (changed bool, err error) {
	d := newDir(data)
	if begun, err := d.abortable(force); !begun || err != nil {
		return false, err
	}
	lock, err := d.Lock()
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if _, err := d.abortable(force); err != nil { // the member may have run until now
		return false, err
	}
	fences := d.fences()
	slices.Reverse(fences) // the one that load looks for goes last
	files := []string{d.record(), d.record() + vfs.StateTempSuffix, d.copy()}
	return true, d.remove(slices.Concat(files, d.kept(), fences)...)
}

// abortable returns an error if Abort must refuse, and reports whether a takeover has begun.
func (d dir) abortable(force bool) (begun bool, err error) {
	r, err := d.load()
	if force && errors.Is(err, errDamaged) {
		r.Stage, err = bound, d.checkKept()
	}
	if _, failed := d.FS.List(d.WALDir()); err == nil && !errors.Is(failed, fs.ErrNotExist) {
		err = failed
	}
	switch {
	case err != nil:
		return false, err
	case r.Stage == installing || wal.Exists(d.FS, d.WALDir()):
		return false, fmt.Errorf("%s belongs to coordd, whose cluster may have newer writes than etcd's files: "+
			"to return to etcd, start the members and run coordd snapshot save --for-etcd", d.Root)
	case !d.hasEtcdWAL():
		return false, fmt.Errorf("there is no WAL of etcd in %s: use the --data-dir, the --wal-dir and the user of the member", d.WALDir())
	case r.Stage == bound && !force:
		return false, errors.New("this member has agreed to the takeover, so the others may already serve: start it again to complete the takeover; " +
			"or stop all members, run this command on each, and add --force only if no directory belongs to coordd")
	}
	return r.Stage > waiting, nil
}
