//go:build unix

package secret

import (
	"io/fs"
	"os"
	"syscall"
)

// copyOwner sets the owner and the group of f to those of another file.
func copyOwner(f *os.File, from fs.FileInfo) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	has, wants := info.Sys().(*syscall.Stat_t), from.Sys().(*syscall.Stat_t)
	if has.Uid == wants.Uid && has.Gid == wants.Gid {
		return nil // some file systems refuse each change
	}
	return f.Chown(int(wants.Uid), int(wants.Gid))
}
