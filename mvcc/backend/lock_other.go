//go:build !unix || solaris || aix

package backend

import "os"

// tryLock leaves the locking to bbolt, whose lock on these systems cannot be taken twice.
func tryLock(*os.File, bool) (ok bool, err error) { return true, nil }

// unlock does nothing, since closing a file ends its lock on these systems.
func unlock(*os.File) {}

// pageFaults returns 0, since these systems get no advice about pages.
func pageFaults() int64 { return 0 }
