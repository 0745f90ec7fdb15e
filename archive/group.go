package archive

import (
	"io/fs"
	"os"
	"path/filepath"
)

// dirGroup is the access that new files and folders inherit from the root of a directory, so that
// members with different users can share it. Users outside the group never get access.
type dirGroup struct {
	id   int
	mode fs.FileMode // the bits of the group, and setgid; 0 = files stay private
}

// groupOf returns the group of a root that is group-writable or has the setgid bit. Mere read
// access does not count, because mkdir grants that by default.
func groupOf(root string) dirGroup {
	info, err := os.Stat(root)
	if err != nil || info.Mode()&(fs.ModeSetgid|0o020) == 0 {
		return dirGroup{}
	}
	id, ok := groupID(info)
	if !ok {
		return dirGroup{}
	}
	return dirGroup{id, info.Mode() & (fs.ModeSetgid | 0o070)}
}

// shareFile lets the group read a new file. Nobody changes a file in place.
func (g dirGroup) shareFile(f *os.File) { g.share(f, 0o600|g.mode&0o040) }

// shareFolder gives the group the same access to a new folder as to the root.
func (g dirGroup) shareFolder(path string) {
	// Another user could have replaced the folder by a link that leaves the archive.
	if f, err := os.OpenInRoot(filepath.Dir(path), filepath.Base(path)); err == nil {
		g.share(f, 0o700|g.mode)
		_ = f.Close() // only read
	}
}

// share sets the group and the mode. The file stays private if it cannot get that group.
func (g dirGroup) share(f *os.File, mode fs.FileMode) {
	if g.mode != 0 && f.Chown(-1, g.id) == nil {
		_ = f.Chmod(mode) // some network disks have fixed modes
	}
}
