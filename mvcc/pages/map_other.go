//go:build !unix || solaris || aix

package pages

import (
	"errors"
	"os"
)

// mapFile is not there on these systems: a File reads each page that it needs.
func mapFile(*os.File, int64) (data []byte, unmap func(), err error) {
	return nil, nil, errors.ErrUnsupported
}

func adviseSoon([]byte) {}
func adviseDone([]byte) {}
