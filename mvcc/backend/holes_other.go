//go:build !linux

package backend

import (
	"errors"
	"os"
)

func punchHole(*os.File, int64, int64) error { return errors.ErrUnsupported }

func diskUse(string) (size int64, ok bool) { return 0, false }
