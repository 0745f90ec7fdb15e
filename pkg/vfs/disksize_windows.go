package vfs

import (
	"path/filepath"

	"golang.org/x/sys/windows"
)

// DiskSize returns the free and the whole space of the disk with dir, in bytes. A capacity of 0 is unknown.
func DiskSize(dir string) (free, capacity int64, err error) {
	// The path of a network share must end with a separator.
	path, err := windows.UTF16PtrFromString(filepath.Clean(dir) + `\`)
	var available, total uint64
	if err == nil {
		err = windows.GetDiskFreeSpaceEx(path, &available, &total, nil)
	}
	if err != nil {
		return 0, 0, pathErr("GetDiskFreeSpaceEx", dir, err)
	}
	return int64(available), int64(total), nil
}
