package datadir

import "github.com/coordd/coordd/internal/disk/layout"

// Source returns the Dir from which to read a stopped member. Root may also name the directory of the
// member's files itself, such as [Dir.Old].
func (d Dir) Source() Dir {
	bare := d
	bare.bare = true
	if !layout.MayExist(d.Member()) && layout.MayExist(bare.Data()) {
		return bare
	}
	return d
}
