//go:build !unix

package secret

import (
	"io/fs"
	"os"
)

// copyOwner does nothing: a new file gets the rights of its folder.
func copyOwner(*os.File, fs.FileInfo) error { return nil }
