package userfile

// This file resolves symbolic links.

import (
	"os"
	"path/filepath"
)

// maxLinks is the number of symbolic links that Linux follows in one path.
const maxLinks = 40

// RealPath is like [FollowLinks] for an absolute path whose last parts may be missing. It cleans the path first, as
// filepath.Join does for each file below it. Missing directories and dangling links stay in the result. A relative path
// is returned unchanged.
func RealPath(path string) string {
	if !filepath.IsAbs(path) {
		return path
	}
	path = filepath.Clean(path)
	parent := filepath.Dir(path)
	if _, err := os.Stat(path); err == nil || parent == path {
		return FollowLinks(path)
	}
	return filepath.Join(RealPath(parent), filepath.Base(path))
}

// FollowLinks returns a path of the same file, in which symbolic links are replaced by their targets. [Opaque] links
// stay. If path leads to no file, it is returned unchanged.
func FollowLinks(path string) string { return follow(path, maxLinks) }

// follow is like FollowLinks, but replaces a limited number of links. Texts can form a circle that the kernel does not
// take.
func follow(path string, links int) string {
	if target, err := filepath.EvalSymlinks(path); err == nil && same(path, target) {
		return target
	}
	// An opaque link is on the way. The links before and after it can still be replaced.
	if target, ok := linkText(path); ok && links > 0 && same(path, target) {
		return follow(target, links-1)
	}
	if parent := filepath.Dir(path); parent != path {
		if target := filepath.Join(follow(parent, links), filepath.Base(path)); same(path, target) {
			return target
		}
	}
	return path
}

// Opaque reports whether path is a symbolic link that does not lead to the file that its text names.
func Opaque(path string) bool {
	target, ok := linkText(path)
	return ok && !same(path, target)
}

// linkText returns the path that the text of a link names, and whether there is such a link.
func linkText(link string) (path string, ok bool) {
	text, err := os.Readlink(link)
	if err != nil || filepath.IsAbs(text) {
		return text, err == nil
	}
	// Cleaning would turn link/../file into another file.
	dir, _ := filepath.Split(link)
	return dir + text, true
}

// same reports whether two paths exist, and one can replace the other. A directory must also be in the same mount,
// because other volumes may be mounted below it in another one.
func same(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y) && (!x.IsDir() || mountID(a) == mountID(b))
}
