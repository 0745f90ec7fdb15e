//go:build !unix || solaris || aix

package backend

import (
	"errors"
	"os"
)

// tryLock leaves the locking to bbolt, whose lock on these systems cannot be taken twice.
func tryLock(*os.File, bool) (ok bool, err error) { return true, nil }

// mapFile is not there on these systems: a checker reads each page that it needs.
func mapFile(*os.File, int64) (data []byte, unmap func(), err error) {
	return nil, nil, errors.ErrUnsupported
}

func adviseRandom([]byte) {}
func adviseSoon([]byte)   {}
func adviseDone([]byte)   {}

// pageFaults returns 0, since these systems get no advice about pages.
func pageFaults() int64 { return 0 }
