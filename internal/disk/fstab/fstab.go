// Package fstab finds out whether the volume of a directory is mounted. It has no state.
package fstab

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/coordd/coordd/pkg/vfs"
)

// Unmounted returns the mount point above dir that /etc/fstab lists, but that is not mounted, or "".
//
// Mounts that no program makes by itself (noauto) do not count, nor do those in memory. The directory may also be on
// another disk that is mounted below the missing one. On other systems than Linux, and with other ways to mount
// disks, Unmounted finds nothing.
func Unmounted(dir string) string {
	dir = resolve(dir)
	mounted := Mounted()
	for _, point := range mountPoints("/etc/fstab", 1) {
		if len(mounted) == 0 || slices.Contains(mounted, point) { // resolve could hang on a network disk
			continue
		}
		point = resolve(point)
		if within(dir, point) && !slices.ContainsFunc(mounted, func(disk string) bool { return within(disk, point) && within(dir, disk) }) {
			return point
		}
	}
	return ""
}

// Mounted returns the mount points of this process, except for the root. The result is empty if they are unknown.
func Mounted() []string { return mountPoints("/proc/self/mountinfo", 4) }

// MountPoint returns the directory at which the file system of dir begins, or "" for the root. dir may be missing.
func MountPoint(dir string) string {
	for dir = resolve(dir); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if known := vfs.SameFileSystem(dir, dir); known && !vfs.SameFileSystem(dir, filepath.Dir(dir)) {
			return dir
		}
	}
	return ""
}

// within reports whether path is dir or below it.
func within(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }

// mountPoints returns the mount points in a table of the system, except for the root. They are in the field
// with the given index. The result is empty if the table cannot be read.
func mountPoints(table string, field int) (points []string) {
	text, _ := os.ReadFile(table) // may be missing
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) <= field+2 || strings.HasPrefix(fields[0], "#") || slices.Contains(strings.Split(fields[field+2], ","), "noauto") {
			continue
		}
		if fields[field+1] == "tmpfs" { // only in /etc/fstab; /proc/self/mountinfo has the type in another field
			continue
		}
		if point := unescape(fields[field]); filepath.IsAbs(point) && filepath.Clean(point) != "/" {
			points = append(points, filepath.Clean(point))
		}
	}
	return points
}

// unescape replaces the octal numbers for spaces and other special characters in a mount point.
func unescape(s string) string {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '\\' && i+3 < len(s) {
			if n, err := strconv.ParseUint(s[i+1:i+4], 8, 8); err == nil {
				b.WriteByte(byte(n))
				i += 3
				continue
			}
		}
		b.WriteByte(s[i])
	}
	return b.String()
}

// resolve returns the absolute path without symbolic links. The last parts of the path may be missing.
func resolve(path string) string {
	path, err := filepath.Abs(path)
	if err != nil {
		return path
	}
	rest := ""
	for dir := path; ; dir = filepath.Dir(dir) {
		if real, err := filepath.EvalSymlinks(dir); err == nil {
			return filepath.Join(real, rest)
		}
		if dir == filepath.Dir(dir) {
			return path
		}
		rest = filepath.Join(filepath.Base(dir), rest)
	}
}
