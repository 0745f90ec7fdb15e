//go:build unix

package rebuild

import (
	"io/fs"
	"syscall"
)

func ownerOfFile(info fs.FileInfo) owner {
	stat := info.Sys().(*syscall.Stat_t)
	return owner{uid: int(stat.Uid), gid: int(stat.Gid)}
}
