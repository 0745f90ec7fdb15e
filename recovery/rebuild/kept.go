package rebuild

// This file reads the files that earlier commands have set aside on this machine.

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/coordd/coordd/cluster/lineage"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/member"
)

// listKept returns the kept directories that may have a data file or a WAL.
func listKept(d datadir.Dir) (paths []string) {
	// The commands have read this directory already.
	entries, _ := os.ReadDir(d.Root)
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), layout.KeptPrefix) {
			continue
		}
		kept := datadir.Dir{Root: filepath.Join(d.Root, e.Name())}
		separateWAL := d.WAL != "" && layout.MayExist(filepath.Join(d.WAL, e.Name()))
		if separateWAL || layout.MayExist(kept.Source().WALDir()) || layout.MayExist(kept.Source().Data()) {
			paths = append(paths, kept.Root)
		}
	}
	return paths
}

// readKept reads the kept files of this machine that may matter. The caller must close them.
func (m *Machine) readKept(ctx context.Context) (kept []*Source, _ error) {
	var all []*Source
	for _, path := range listKept(m.Dir) {
		s, err := m.readOther(ctx, datadir.Dir{Root: path})
		if err != nil {
			closeAll(all)
			return nil, err
		}
		all = append(all, s)
	}
	for _, s := range all {
		if s.Empty || slices.ContainsFunc(all, s.removedBefore) {
			s.close()
		} else {
			kept = append(kept, s)
		}
	}
	return kept, nil
}

// removedBefore reports whether a later, intact state of its cluster no longer has the member of s. The cluster has
// then gone on without these files, as after they were damaged.
func (s *Source) removedBefore(later *Source) bool {
	listed := slices.ContainsFunc(later.members, func(m *member.Member) bool { return m.ID == s.id })
	return relate(s, later) == lineage.Same && later.Problem == "" && later.Index > s.Index && s.id != 0 && !listed
}

func closeAll(sources []*Source) {
	for _, s := range sources {
		s.close()
	}
}
