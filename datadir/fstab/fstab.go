// Package fstab finds out whether the volume of a directory is mounted. It has no state.
//
// This package is not a supported API: programs should use client or embed.
//
// # The rule
//
// A location is a file system and a path within it. A bind mount gives a location another name, but does not change
// it. The volume of a line in /etc/fstab is missing if its mount point has the location of a plain subdirectory of its
// parent. A directory lacks that volume if its location is at or below that of the mount point.
//
// So it does not count as a volume that systemd binds a directory onto itself for ReadWritePaths or StateDirectory, and
// neither BindPaths nor a symbolic link hides a missing volume.
//
// # Effects
//
// A member exits if the volume of its data or its WAL is missing, because the directory may be empty or an old copy.
// For backups, it writes nothing, reports the failure, and tries again. For certificates, the secret and the audit log,
// it only warns.
//
// Without a line for the volume of its WAL, a member can find an old WAL under the mount point. It then rejoins with a
// new id, and does so again when the volume is back. `coordd remove-damaged` does not reach the files under the mount
// point.
//
// # What is no proof
//
// A missing volume stops a member, so these cases pass:
//
//   - Something else is mounted at or below the mount point. Devices are not compared with the line, because a
//     container or a unit may not see them, and an operator may have mounted a spare disk.
//   - The line has the option noauto, is for memory, or binds a directory onto itself.
//   - The line is malformed, or /etc/fstab cannot be read. [Doubt] reports both.
//   - The mounts are unknown, as on other systems than Linux, or behind /proc/PID/root of another mount namespace.
package fstab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/pkg/userfile"
	"github.com/coordd/coordd/pkg/vfs"
)

const tablePath = "/etc/fstab"

// ErrNotMounted is in each error of [Check].
var ErrNotMounted = errors.New("not mounted")

// Check returns an error if one of the paths is on a volume that /etc/fstab lists, but that is not mounted. The error
// names the line. The paths need not exist. Check blocks if the disk of one of them hangs.
func Check(paths ...string) error {
	text, _ := os.ReadFile(tablePath) // Doubt reports the error
	valid, _ := parse(string(text))
	path, e, found := findMissing(valid, paths)
	if !found {
		return nil
	}
	return advice.Errorf(advice.NotMounted, "%s is on the volume of %s, which is %w, although %v lists it",
		path, e.point, ErrNotMounted, e)
}

// Doubt returns an error if [Check] may overlook a missing volume of the paths because of a flaw in /etc/fstab.
func Doubt(paths ...string) error {
	text, err := os.ReadFile(tablePath)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: make the file readable for this user", err)
	}
	_, malformed := parse(string(text))
	if path, e, found := findMissing(malformed, paths); found {
		return fmt.Errorf("%s is below %s, which is not mounted, and %v is malformed: correct the line, and check it with findmnt --verify",
			path, e.point, e)
	}
	return nil
}

// findMissing returns the first path that lacks the volume of an entry, and that entry.
func findMissing(entries []entry, paths []string) (path string, e entry, found bool) {
	if !slices.ContainsFunc(entries, entry.required) {
		return "", entry{}, false
	}
	for _, path := range paths {
		_, _ = os.Stat(path + "/.") // lets an automounter act
	}
	v := ownView()
	for _, path := range paths {
		abs, err := filepath.Abs(userfile.CurrentWorkDir().Abs(path))
		if err != nil {
			continue // the working directory is deleted, so the path cannot be used
		}
		if e, found := v.missing(entries, abs); found {
			return path, e, true
		}
	}
	return "", entry{}, false
}

// Mounted returns the mount points of this process, except for the root. The result is empty if they are unknown.
func Mounted() (points []string) {
	for _, m := range ownView().mounts {
		if m.point != "/" {
			points = append(points, m.point)
		}
	}
	return points
}

// MountedIn returns the mount points at and below a path without symbolic links. It includes bind mounts, and omits
// mounts that others hide. The result is empty if the mounts are unknown.
func MountedIn(dir string) (points []string) {
	v := ownView()
	for _, m := range v.mounts {
		if within(m.point, dir) && v.mountOf(m.point).id == m.id {
			points = append(points, m.point)
		}
	}
	return points
}

// MountPoint returns the directory at which the file system of dir begins, or "" for the root. dir may be missing.
func MountPoint(dir string) string {
	for dir = userfile.RealPath(userfile.CurrentWorkDir().Abs(dir)); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if known := vfs.SameFileSystem(dir, dir); known && !vfs.SameFileSystem(dir, filepath.Dir(dir)) {
			return dir
		}
	}
	return ""
}
