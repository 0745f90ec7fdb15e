package datadir

// Source returns the Dir from which to read a stopped member. Root may also name the directory of the
// member's files itself, such as [Dir.Old].
func (d Dir) Source() Dir {
	bare := d
	bare.bare = true
	if !exists(d.Member()) && exists(bare.Data()) {
		return bare
	}
	return d
}
