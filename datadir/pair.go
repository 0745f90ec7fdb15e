package datadir

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/coordd/coordd/wal"
)

// pairName is a file with the same random text in the directories of a member and of its WAL. Ids cannot show that the
// two belong together, since a restored cluster may have those of the old one. Older releases create neither file.
const pairName = "pair"

// Pair marks the directory of the WAL as that of this member. It must precede the creation of the WAL, and does nothing
// if there is one.
func (d Dir) Pair(o wal.Options) error {
	if wal.Exists(d.fs(), d.WALDir()) {
		_, err := d.fs().List(d.WALDir()) // a directory that cannot be read may have no WAL
		return err
	}
	text := []byte(rand.Text() + "\n")
	for _, dir := range []string{d.Member(), d.WALDir()} {
		f, err := d.fs().Create(filepath.Join(dir, pairName))
		if err == nil {
			if _, err = f.WriteAt(text, 0); err == nil && !o.UnsafeNoSync {
				err = errors.Join(f.Sync(), d.fs().SyncDir(dir))
			}
			err = errors.Join(err, f.Close())
		}
		if err != nil {
			return fmt.Errorf("cannot create the data directory: %w", err)
		}
	}
	return nil
}

// CheckPair returns an error if the WAL was created for another data directory. It changes nothing.
func (d Dir) CheckPair() error {
	if !exists(d.Data()) {
		return nil // the caller reports that
	}
	own, err1 := d.readPair(d.Member())
	other, err2 := d.readPair(d.WALDir())
	if err := errors.Join(err1, err2); err != nil || own == other {
		return err
	}
	return fmt.Errorf("the WAL in %s does not belong to data directory %s, since %s and %s differ or one is missing: "+
		"use the --wal-dir that was given when this data directory was created, restored or recovered; if you have moved a directory, move all its files",
		d.WALDir(), d.Root, filepath.Join(d.WALDir(), pairName), filepath.Join(d.Member(), pairName))
}

// readPair returns the text of the file pairName in dir, or "" if there is none.
func (d Dir) readPair(dir string) (string, error) {
	f, err := d.fs().Open(filepath.Join(dir, pairName))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	defer f.Close()
	text, err := io.ReadAll(io.NewSectionReader(f, 0, 256))
	return string(text), err
}
