package sim

// This file finds out which writes a source has. Unlike the product, it compares keys, and no positions.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/archive"
	replayer "github.com/coordd/coordd/archive/replay"
)

// keySet is a set of writes of a drill, by their keys.
type keySet map[string]bool

// note adds the key in a row or an entry, if it has one.
func (s keySet) note(data []byte) {
	if key := drillKey.Find(data); key != nil {
		s[string(key)] = true
	}
}

// noteFile adds the keys of a data file, if it exists.
func (s keySet) noteFile(path string) error {
	db, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true})
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	err = db.View(func(tx *bolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bolt.Bucket) error {
			return b.ForEach(func(_, row []byte) error {
				s.note(row)
				return nil
			})
		})
	})
	return errors.Join(err, db.Close())
}

// without returns the keys of s that other lacks.
func (s keySet) without(other keySet) keySet {
	rest := maps.Clone(s)
	maps.DeleteFunc(rest, func(key string, _ bool) bool { return other[key] })
	return rest
}

// String returns the keys in order.
func (s keySet) String() string { return fmt.Sprint(slices.Sorted(maps.Keys(s))) }

// acknowledged returns all writes that were acknowledged so far, except by a cluster that has begun empty.
func (u *rebuilder) acknowledged() keySet {
	keys := keySet{}
	for _, w := range u.writes() {
		if w.began < u.emptyFrom || w.began >= u.emptyUntil {
			keys[w.key] = true
		}
	}
	return keys
}

// owed returns those of the keys that were acknowledged, and whose loss is not excused.
func (u *rebuilder) owed(keys keySet) keySet {
	unacknowledged := keys.without(u.acknowledged())
	return keys.without(unacknowledged).without(u.excused)
}

func (u *rebuilder) keysOfFile(path string) keySet {
	keys := keySet{}
	u.must(keys.noteFile(path))
	return keys
}

// scheduledSnapshot matches the end of the name of a snapshot in a --backup-dir.
var scheduledSnapshot = regexp.MustCompile(`Z-\d+\.db(\.unconfirmed)?$`)

// snapshotsOf returns the paths of the snapshots in the --backup-dir of the machines, each once.
func (u *rebuilder) snapshotsOf(group ...*station) (paths []string) {
	for _, s := range group {
		// A directory that does not exist has no snapshots.
		entries, _ := os.ReadDir(u.backupDir(s.host))
		for _, e := range entries {
			if scheduledSnapshot.MatchString(e.Name()) {
				paths = append(paths, filepath.Join(u.backupDir(s.host), e.Name()))
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// backedUpKeys returns the keys in all backups that the machines can read: in each snapshot, and on each timeline of
// the archive. So it does not depend on which of them the product takes for the newest.
func (u *rebuilder) backedUpKeys(group ...*station) keySet {
	keys := keySet{}
	for _, path := range u.snapshotsOf(group...) {
		u.must(keys.noteFile(path))
	}
	if u.bucket != nil {
		for _, end := range u.timelines() {
			maps.Copy(keys, u.keysAt(end))
		}
	}
	return keys
}

// archivedKeys returns the keys of the newest state of the archive. It returns nil without an archive, or if that is
// empty or has diverged timelines.
func (u *rebuilder) archivedKeys() keySet { return u.keysAt(archive.Target{}) }

// keysAt is like archivedKeys for any state.
func (u *rebuilder) keysAt(target archive.Target) keySet {
	if u.bucket == nil {
		return nil
	}
	catalog, err := sealed(bucketLink{bucket: u.bucket}, anyKey).Load(u.stop)
	if err != nil {
		return nil
	}
	plan, err := catalog.Choose(u.stop, target)
	if err != nil {
		return nil
	}
	path := filepath.Join(u.dir, "replayed.db")
	_, err = replayer.Build(u.stop, catalog.Archive, plan, path, replayer.Options{})
	keys := u.keysOfFile(path)
	u.must(errors.Join(err, os.Remove(path)))
	return keys
}

// awaitBackup waits until the archive has the last acknowledged write. Clients go on writing meanwhile.
func (u *rebuilder) awaitBackup() bool {
	writes := u.writes()
	last := writes[len(writes)-1].key
	archived := u.await(recovery, func() bool {
		time.Sleep(time.Second)
		return u.archivedKeys()[last]
	})
	if !archived {
		u.violate("a restore from the archive lacks %s, or needs a choice", last)
	}
	return archived
}

// servedKeys returns the keys that a member shows to a client, or nil if it does not answer.
func (m *member) servedKeys(linearizable bool) keySet {
	n, life := m.serving()
	if n == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(life, time.Second)
	defer cancel()
	keys := keySet{}
	all := &rpcpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Serializable: !linearizable}
	_, err := n.Range(ctx, all, func(row []byte) error {
		keys.note(row)
		return nil
	})
	if err != nil {
		return nil
	}
	return keys
}

// awaitKeys returns the keys of the cluster of a member that must serve.
func (u *rebuilder) awaitKeys(s *station) (keys keySet) {
	answers := func() bool {
		keys = s.servedKeys(true)
		return keys != nil
	}
	if !u.await(recovery, answers) {
		u.violate("%s must serve, but does not: %s", s.name, s.state())
	}
	return keys
}
