package backend

import (
	"errors"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/pkg/advice"
)

// CheckStorageVersion returns an error unless this release knows the layout with this version. Files of
// etcd before 3.6 have no version.
func CheckStorageVersion(version string) error {
	if slices.Contains([]string{"", "3.5.0", "3.6.0", storageVersion}, version) {
		return nil
	}
	return advice.Errorf(advice.StorageTooNew,
		"the data have the storage version %q, and this release of coordd reads those of etcd 3.5 to 3.7", version)
}

// WrittenByEtcd reports whether a file that is open for reading has no valid checksum of coordd. The files of
// release 0.1 have none either, and nothing else tells them from those of etcd.
func (b *Backend) WrittenByEtcd() bool {
	_, summed := sumIn(func(key string) []byte {
		value, _ := b.Get(BucketMeta, []byte(key))
		return value
	})
	return !summed
}

// FromEtcd prepares a closed copy of a data file of etcd for writing. Unlike [Options.Adopt], it keeps the
// position.
func FromEtcd(path string, o Options) error { return relabel(path, o, storageVersion) }

// ToEtcd prepares a closed copy of a data file for the release of etcd with this storage version. The
// layouts of all versions that [CheckStorageVersion] accepts are equal.
func ToEtcd(path, version string, o Options) error { return relabel(path, o, version) }

// relabel sets the storage version. It removes the checksums, which etcd keeps but does not update.
func relabel(path string, o Options, version string) error {
	return edit(path, o, func(tx *bbolt.Tx) error {
		meta, err := tx.CreateBucketIfNotExists([]byte(BucketMeta.String()))
		if err != nil {
			return err
		}
		key := []byte(MetaStorageVersion)
		err = errors.Join(CheckStorageVersion(string(meta.Get(key))), dropChecksums(meta), meta.Delete(key))
		if err != nil || version == "" {
			return err
		}
		return meta.Put(key, []byte(version))
	})
}
