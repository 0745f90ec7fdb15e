package datadir

import (
	"path/filepath"
	"strings"

	"github.com/coordd/coordd/datadir/layout"
)

// Source returns the Dir from which to read a stopped member. Root may also name the directory of the
// member's files itself, such as [Dir.Old].
func (d Dir) Source() Dir {
	bare := d
	bare.bare = true
	// Kept files that lack their data file may still have writes in their WAL.
	kept := strings.HasPrefix(filepath.Base(d.Root), layout.KeptPrefix)
	if !layout.MayExist(d.Member()) && (kept || layout.MayExist(bare.Data())) {
		return bare
	}
	return d
}
