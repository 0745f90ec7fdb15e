package archive

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/coordd/coordd/internal/fstab"
	"github.com/coordd/coordd/pkg/vfs"
)

// ProbePrefix begins the names of objects with which members try a store.
const ProbePrefix = "probe-"

var (
	// harmless matches what members, file systems and file managers put into a place that is otherwise empty.
	harmless = regexp.MustCompile(`^(|` + ProbePrefix + `.*|\.parts|lost\+found|\.snapshots?|\.zfs|#recycle|@eaDir|\.DS_Store|\.(git)?keep)/?$`)
	// objectLike matches the name of a base or a log, also within the temporary name that a copy gives it.
	objectLike = regexp.MustCompile(`^([0-9a-f]{16})/.*?(\d{20})-[0-9a-f]{8}-`)
)

// LoadWhole is like Load, but fails if the place evidently does not show all of an archive: its volume is missing, a copy
// is under way, or it has other files and no cluster.
func (a *Archive) LoadWhole(ctx context.Context) (*Catalog, error) {
	if err := a.CheckVolume(ctx); err != nil {
		return nil, err
	}
	type claim struct {
		index uint64
		name  string
	}
	foreign, furthest := "", map[uint64]claim{} // by origin
	watched := *a
	watched.Store = observed{a.Store, new(int), func(o Object) {
		if foreign == "" && !harmless.MatchString(o.Name) {
			foreign = o.Name
		}
		if at := claimed(o.Name); at.Index > furthest[at.Origin].index {
			furthest[at.Origin] = claim{at.Index, o.Name}
		}
	}}
	c, err := watched.Load(ctx)
	if err != nil {
		return nil, err
	}
	for _, p := range c.ends() {
		if origin := p.End().Origin; furthest[origin].index > c.cluster(origin).last().End().Index {
			return nil, fmt.Errorf("%s has the unfinished file %q: complete the copy of the archive, or delete that file", a.Location, furthest[origin].name)
		}
	}
	switch {
	case len(c.hollow) > 0:
		return nil, fmt.Errorf("%s has no backups in the folder %016x: complete the copy of the archive, or delete that folder if "+
			"its cluster is not needed", a.Location, c.hollow[0])
	case len(c.Clusters) == 0 && foreign != "":
		return nil, fmt.Errorf("%s has no backups, but is not empty either, since it has %q: correct --backup-url, or complete the copy "+
			"of the archive; for a new cluster, name an empty folder", a.Location, foreign)
	}
	c.Archive = a
	return c, nil
}

// Prune removes the empty folders of origins in a directory. [Archive.LoadWhole] would take them for a copy that has
// just begun.
func (a *Archive) Prune(ctx context.Context, origins ...uint64) (failed error) {
	if a.volume == nil {
		return nil
	}
	for _, origin := range origins {
		for _, folder := range []string{"/base", "/log", ""} {
			if err := a.Remove(ctx, fmt.Sprintf("%016x%s", origin, folder)); err != nil { // it is not empty
				failed = fmt.Errorf("%w; --backup-restore would wait because of this folder without backups: delete it", err)
			}
		}
	}
	return failed
}

// claimed returns the origin and the index in the name of a base or a log, also if that is a temporary name.
func claimed(name string) (at Position) {
	if parts := objectLike.FindStringSubmatch(name); parts != nil {
		at.Origin, _ = strconv.ParseUint(parts[1], 16, 64) // the pattern has checked it
		at.Index, _ = strconv.ParseUint(parts[2], 10, 64)  // or the largest number
	}
	return at
}

// volume is the file system of an archive in a directory.
type volume struct {
	dir    *dir
	point  atomic.Pointer[string] // where it was last seen to be mounted; "" for the root, and nil before the first look
	record atomic.Pointer[string] // file that keeps point across restarts, or nil
}

// RecordVolumeIn makes [Archive.CheckVolume] keep what it has seen in a file, which has the directory of the archive and
// its mount point as two lines.
func (a *Archive) RecordVolumeIn(file string) {
	if a.volume != nil {
		a.volume.record.Store(&file)
		a.volume.point.Store(nil)
	}
}

// CheckVolume returns an error if the archive is in a directory whose volume is not mounted: /etc/fstab lists that, or
// an earlier call has seen it.
func (a *Archive) CheckVolume(ctx context.Context) error {
	if a.volume == nil {
		return nil
	}
	dog := newWatchdog(ctx)
	missing, err := do(dog.ctx, a.volume.dir, func() (string, error) { return a.volume.missing(), nil })
	if err := dog.end(err); err != nil {
		return fmt.Errorf("%s: %w", a.Location, err)
	}
	if missing == "" {
		return nil
	}
	forget := "remove it from /etc/fstab"
	if file := a.volume.record.Load(); file != nil {
		forget += ", delete " + *file
	}
	return fmt.Errorf("%s is on the volume of %s, which is not mounted: mount it; if that volume is gone for good, %s, and restart this member",
		a.Location, missing, forget)
}

// missing returns the mount point that lacks its volume, or "".
func (v *volume) missing() string {
	_, _ = os.Stat(v.dir.root + "/.") // lets an automounter act
	file := v.record.Load()
	if v.point.Load() == nil {
		if point := fstab.Unmounted(v.dir.root); point != "" {
			return point
		}
		v.point.CompareAndSwap(nil, new(v.recorded(file)))
	}
	seen := cmp.Or(v.point.Load(), new(""))
	if *seen != "" && fstab.MountPoint(*seen) != *seen {
		return *seen
	}
	if point := fstab.MountPoint(v.dir.root); len(point) > len(*seen) && v.point.CompareAndSwap(seen, &point) && file != nil {
		_ = os.WriteFile(*file, []byte(v.dir.root+"\n"+point+"\n"), 0o600) // or the next start does
	}
	return ""
}

// recorded returns the mount point that a file has for this directory, or "".
func (v *volume) recorded(file *string) string {
	if file == nil {
		return ""
	}
	text, _ := os.ReadFile(*file) // may be missing
	if lines := strings.Split(string(text), "\n"); len(lines) == 3 && lines[0] == v.dir.root {
		return lines[1]
	}
	return ""
}

// SharesDisk reports whether the archive is known to be in the file system of a directory.
func (a *Archive) SharesDisk(ctx context.Context, with string) bool {
	if a.volume == nil {
		return false
	}
	dog := newWatchdog(ctx)
	same, err := do(dog.ctx, a.volume.dir, func() (bool, error) { return vfs.SameFileSystem(a.volume.dir.root, with), nil })
	return dog.end(err) == nil && same
}
