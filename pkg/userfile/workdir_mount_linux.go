package userfile

import "golang.org/x/sys/unix"

// mountID returns the id of the mount in which path ends, or 0 if the kernel does not tell, as before Linux 5.8.
func mountID(path string) uint64 {
	var stat unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, unix.AT_NO_AUTOMOUNT, unix.STATX_MNT_ID, &stat); err != nil {
		return 0
	}
	return stat.Mnt_id
}
