package render

import "golang.org/x/sys/unix"

// isMountPoint reports whether a file is known to be a bind mount, such as a single file in a container.
func isMountPoint(path string) bool {
	var info unix.Statx_t
	return unix.Statx(unix.AT_FDCWD, path, 0, 0, &info) == nil && info.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
}
