package backend

import (
	"os"
	"time"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/mvcc/pages"
	"github.com/coordd/coordd/pkg/vfs"
)

// PositionOf returns the position of a file that is not open. The error is os.ErrNotExist if the file does not
// exist.
func PositionOf(path string) (pos Position, err error) {
	err = read(path, func(tx *bbolt.Tx) error {
		pos, err = readPosition(tx)
		return err
	})
	return pos, err
}

// HasRows reports whether a file that is not open has any rows. The error is that of PositionOf.
func HasRows(path string) (found bool, err error) {
	err = read(path, func(tx *bbolt.Tx) error {
		if rows := tx.Bucket([]byte(BucketKey.String())); rows != nil {
			k, _ := rows.Cursor().First()
			found = k != nil
		}
		return nil
	})
	return found, err
}

// DeclaredSize returns the size of the data in a file, as its first bytes declare it, and whether these look like a
// data file. head should have 65 KiB, unless the file is shorter. Nothing is verified.
func DeclaredSize(head []byte) (size int64, ok bool) { return pages.DeclaredSize(head) }

// read checks the structure of a file that is not open, and calls f with a read transaction. It does not call
// f for a file without any content. It returns a panic of bbolt, which means a damaged file, as an error.
func read(path string, f func(tx *bbolt.Tx) error) (err error) {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if info.Size() == 0 {
		return nil // made, and never written to
	}
	file, err := vfs.Open(path)
	if err != nil {
		return err
	}
	o := Options{ReadOnly: true, LockTimeout: time.Second}
	if _, err := sweepFile(file, info.Size(), o); err != nil {
		_ = file.Close() // only read
		return describe(path, err)
	}
	db, err := openBolt(file, o, 0)
	if err == nil {
		err = db.view(f)
		_ = db.Close() // only read
	}
	if err != nil {
		return describe(path, err)
	}
	return nil
}
