package datadir

import "github.com/coordd/coordd/datadir/fstab"

// checkMounts returns an error if a directory of the member is on a volume that /etc/fstab lists, but that is not
// mounted. Without its volume, a member would begin empty, or use an old copy that the volume usually hides.
func (d Dir) checkMounts() error { return fstab.Check(d.Root, d.Snap(), d.WALDir()) }
