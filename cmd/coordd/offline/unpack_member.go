package offline

// This file takes the directory of a member out of a tar or zip file. A first walk lists the files, and a second one
// writes those of the member.

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/pkg/vfs"
)

const (
	// maxFiles is the number of entries among which a member's directory is found.
	maxFiles = 20_000
	// maxFileBytes is more than any disk has. It keeps the sum of the declared sizes from overflowing.
	maxFileBytes = 1 << 48
)

// unpackSource is like [unpackSnapshot]. But if the file has the directory of a member, it returns a data directory
// with that member's files, including its WAL.
func unpackSource(ctx context.Context, path string, o unpackOptions) (plain string, remove func(), err error) {
	return unpackOpen(ctx, path, o, (*unpacker).source)
}

func (u *unpacker) source() (string, error) {
	var entries []entry
	err := u.walk(visitor{onEntry: func(e entry, _ io.Reader) (bool, error) {
		// macOS stores the attributes of 1.wal as ._1.wal, which would count as a segment.
		if strings.HasPrefix(path.Base(e.name), "._") {
			return true, nil
		}
		if entries = append(entries, e); len(entries) > maxFiles {
			return false, fmt.Errorf("it has more than %d files; unpack the ones that you need", maxFiles)
		}
		return false, nil
	}})
	if err != nil {
		return "", err
	}
	folders, err := findMember(entries)
	if err != nil {
		return "", err
	}
	if folders == nil {
		return u.snapshot()
	}
	return u.to, u.member(entries, folders)
}

// findMember maps the folders of the only member among the entries to their places in a data directory. It returns nil
// if there is no member.
func findMember(entries []entry) (map[string]string, error) {
	members, wals := map[string]bool{}, map[string]bool{}
	for _, e := range entries {
		folder, name := path.Dir(e.name), path.Base(e.name)
		isSegment := strings.HasSuffix(name, layout.SegmentSuffix)
		switch within := path.Base(folder); {
		case within == layout.Snap && name == layout.Data:
			members[path.Dir(folder)] = true
		case isSegment && within == layout.WAL && path.Base(path.Dir(folder)) == layout.Member:
			// A WAL is of use even without its data file.
			members[path.Dir(folder)] = true
		}
		if isSegment {
			wals[folder] = true
		}
	}
	found := slices.Sorted(maps.Keys(members))
	// As in a data directory, the folder member counts, and not the old files beside it.
	found = slices.DeleteFunc(found, func(folder string) bool {
		present := path.Join(path.Dir(folder), layout.Member)
		return folder != present && members[present]
	})
	if len(found) == 0 {
		return nil, nil
	}
	if len(found) > 1 {
		return nil, fmt.Errorf("it has the directories of several members, such as %q and %q; unpack it, and name those",
			found[0], found[1])
	}
	member := found[0]
	return map[string]string{
		member:                         layout.Member,
		path.Join(member, layout.Snap): filepath.Join(layout.Member, layout.Snap),
		findWAL(member, members, wals): filepath.Join(layout.Member, layout.WAL),
	}, nil
}

// findWAL returns the folder with the WAL of a member. If the member has none within, that is the outermost folder with
// segments that belongs to no member, as from --wal-dir. Whoever reads the result checks that both are a pair.
func findWAL(member string, members, wals map[string]bool) string {
	own := path.Join(member, layout.WAL)
	separate := slices.DeleteFunc(slices.Collect(maps.Keys(wals)), func(folder string) bool {
		parent := path.Dir(folder)
		return members[folder] || members[parent] && path.Base(folder) == layout.WAL || folder != parent && wals[parent]
	})
	if wals[own] || len(separate) != 1 {
		return own
	}
	return separate[0]
}

// member writes the files in some folders to their places.
func (u *unpacker) member(entries []entry, folders map[string]string) error {
	var size, done int64
	places := map[string]string{}
	for _, e := range entries {
		folder, wanted := folders[path.Dir(e.name)]
		name := path.Base(e.name)
		_, isFolder := folders[e.name]
		switch {
		case !wanted, isFolder, name == layout.WAL, !filepath.IsLocal(name):
			// The folder of the WAL may be a link to another disk.
			continue
		case e.link:
			return fmt.Errorf("%q is a link, and no file; unpack it, and name the directory", e.name)
		case places[e.name] != "":
			return fmt.Errorf("it has %q twice; unpack it, and name the directory", e.name)
		}
		places[e.name] = filepath.Join(u.to, folder, name)
		size += min(e.size, maxFileBytes)
	}
	if err := vfs.CheckSpace(u.Free, u.to, size); err != nil {
		return &unpackSpaceError{err}
	}
	for _, folder := range folders {
		if err := os.MkdirAll(filepath.Join(u.to, folder), 0o700); err != nil {
			return &unpackSpaceError{err}
		}
	}
	return u.walk(visitor{onEntry: func(e entry, content io.Reader) (bool, error) {
		if places[e.name] == "" {
			return false, nil
		}
		before := done
		return true, u.write(places[e.name], content, func(n int64) error {
			if done = before + n; done > size {
				return fmt.Errorf("it expands beyond the %d MB that it declares; use another copy", vfs.Megabytes(size))
			}
			u.Progress(done, size)
			return nil
		})
	}})
}
