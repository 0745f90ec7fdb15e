package archive

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/coordd/coordd/pkg/lazy"
)

// ProbePrefix begins the names of objects with which members try a store.
const ProbePrefix = "probe-"

var (
	// harmless matches what members, file systems and file managers put into a place that is otherwise empty.
	harmless = lazy.Regexp(`^(|` + ProbePrefix + `.*|\.parts|lost\+found|\.snapshots?|\.zfs|#recycle|@eaDir|\.DS_Store|\.(git)?keep)/?$`)
	// objectLike matches the name of a snapshot or a log, also within the temporary name that a copy gives it.
	objectLike = lazy.Regexp(`^([0-9a-f]{16})/.*?(\d{20})-[0-9a-f]{8}-`)
)

// Clusters returns the clusters that have backups, as in [Catalog.Clusters]. A directory that does not exist has none,
// unless its volume is missing.
func (a *Archive) Clusters(ctx context.Context) ([]*Cluster, error) {
	if err := a.CheckVolume(ctx); err != nil {
		return nil, err
	}
	c, err := a.Load(ctx)
	if errors.Is(err, errNoDirectory) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return c.Clusters, nil
}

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
		if foreign == "" && !harmless().MatchString(o.Name) {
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
	for _, w := range c.ends() {
		if origin := w.End().Origin; furthest[origin].index > c.cluster(origin).last().End().Index {
			return nil, fmt.Errorf("%s has the unfinished file %q: complete the copy of the archive, or delete that file", a.Location, furthest[origin].name)
		}
	}
	switch {
	case len(c.emptyOrigins) > 0:
		return nil, fmt.Errorf("%s has no backups in the folder %016x: complete the copy of the archive, or delete that folder if "+
			"its cluster is not needed", a.Location, c.emptyOrigins[0])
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

// claimed returns the origin and the index in the name of a snapshot or a log, also if that is a temporary name.
func claimed(name string) (at Position) {
	// Nearly all names are those of logs, and the pattern is slow.
	if l, ok := parseLog(Object{Name: name}); ok {
		return Position{Origin: l.To.Origin, Index: l.To.Index}
	}
	if parts := objectLike().FindStringSubmatch(name); parts != nil {
		at.Origin, _ = strconv.ParseUint(parts[1], 16, 64) // the pattern has checked it
		at.Index, _ = strconv.ParseUint(parts[2], 10, 64)  // or the largest number
	}
	return at
}
