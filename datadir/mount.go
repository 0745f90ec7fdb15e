package datadir

import (
	"fmt"

	"github.com/coordd/coordd/internal/disk/fstab"
)

// checkMounts returns an error if a directory of a new member is on a disk that /etc/fstab lists, but that is
// not mounted. The member probably has its data there. Without this check, it would start as a new
// one, and if that happened to all members, they would found a new, empty cluster.
func (d Dir) checkMounts() error {
	for _, dir := range []string{d.Root, d.WALDir()} {
		if point := fstab.Unmounted(dir); point != "" {
			return fmt.Errorf("%s is on the disk of %s, which /etc/fstab lists, but which is not mounted, and there is no member without it: mount the disk; "+
				"if it is not needed any more, delete its line from /etc/fstab, or add the option noauto", dir, point)
		}
	}
	return nil
}
