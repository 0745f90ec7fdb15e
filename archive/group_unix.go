//go:build unix

package archive

import (
	"io/fs"
	"syscall"
)

func groupID(info fs.FileInfo) (int, bool) {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, false
	}
	return int(stat.Gid), true
}
