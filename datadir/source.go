package datadir

import "github.com/coordd/coordd/internal/disk/layout"

// Source returns the Dir from which to read a stopped member. Root may also name the directory of the
// member's files itself, such as [Dir.Old].
func (d Dir) Source() Dir {
	bare := d
	bare.bare = true
	// A member that has lost its data file may still have writes in its WAL.
	hasFiles := layout.MayExist(bare.Snap()) || d.WAL == "" && layout.MayExist(bare.WALDir())
	if !layout.MayExist(d.Member()) && hasFiles {
		return bare
	}
	return d
}
