package vfs

import "golang.org/x/sys/unix"

// DiskSize returns the free and the whole space of the disk with dir, in bytes. A capacity of 0 is unknown.
func DiskSize(dir string) (free, capacity int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, pathErr("statfs", dir, err)
	}
	block := int64(st.Bsize)
	return int64(st.Bavail) * block, int64(st.Blocks) * block, nil
}
