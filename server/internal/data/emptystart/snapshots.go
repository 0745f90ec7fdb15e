package emptystart

// This file reads the snapshots. It reads their small tables, and no values.

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/internal/disk/fstab"
	"github.com/coordd/coordd/internal/forming/lineage"
	"github.com/coordd/coordd/internal/tables/timeline"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
)

// snapshot is what the contents of a file show.
type snapshot struct {
	path    string
	cluster lineage.Cluster
	members []*member.Member
	at      backend.Position
	// written is the time of the last write, or zero if that is unknown. used is set if clients have written.
	written time.Time
	used    bool
	// modified is the modification time of the file.
	modified time.Time
}

// date returns the time of the last write or, if that is unknown, the latest time that it can have.
func (s snapshot) date() time.Time {
	if s.written.IsZero() {
		return s.modified
	}
	return s.written
}

// sharesMember reports whether the snapshot has one of some members, with its name and one of its peer URLs. Names
// alone are often equal in staging and production.
func (s snapshot) sharesMember(others []*member.Member) bool {
	for _, m := range s.members {
		for _, other := range others {
			sameURL := slices.ContainsFunc(m.PeerURLs, func(u string) bool { return slices.Contains(other.PeerURLs, u) })
			// A member has no name until it has started.
			if sameURL && (m.Name == other.Name || other.Name == "") {
				return true
			}
		}
	}
	return false
}

// sharesName reports whether the snapshot has a member with the name of one of some members.
func (s snapshot) sharesName(others []*member.Member) bool {
	return slices.ContainsFunc(s.members, func(m *member.Member) bool {
		return m.Name != "" && slices.ContainsFunc(others, func(other *member.Member) bool { return other.Name == m.Name })
	})
}

func longestFirst(a, b snapshot) int {
	return cmp.Or(cmp.Compare(b.at.Index, a.at.Index), cmp.Compare(a.path, b.path))
}

func (s snapshot) report() *coorddpb.EarlierSnapshot {
	r := &coorddpb.EarlierSnapshot{
		Path: s.path,
		Position: &coorddpb.LogPosition{
			Origin:      s.cluster.Origin,
			Index:       s.at.Index,
			Term:        s.at.Term,
			CommitIndex: s.at.Index,
		},
	}
	if !s.written.IsZero() {
		r.LastWriteUnixMs = s.written.UnixMilli()
	}
	return r
}

// directory is the directory of the snapshots. One goroutine at a time may use it.
type directory struct {
	path string
	// known has the files of the last listing, so that each is read once.
	known map[version]snapshot
}

// version tells a file from one that has replaced it.
type version struct {
	name           string
	size, modified int64
}

// list returns the snapshots that have writes and an origin. It passes over all other files.
func (d *directory) list(ctx context.Context) (all []snapshot, _ error) {
	if err := fstab.Check(d.path); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(d.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	known := map[version]snapshot{}
	for _, e := range entries {
		path := filepath.Join(d.path, e.Name())
		info, err := os.Stat(path)
		if err != nil || !info.Mode().IsRegular() || strings.HasSuffix(path, ".part") { // still being written
			continue
		}
		v := version{e.Name(), info.Size(), info.ModTime().UnixNano()}
		s, ok := d.known[v]
		if !ok {
			s = read(ctx, path)
			s.modified = info.ModTime()
		}
		if known[v] = s; s.used && s.cluster.Origin != 0 {
			all = append(all, s)
		}
	}
	d.known = known
	return all, ctx.Err()
}

// read returns the zero value for a file that is no readable snapshot. A disk that hangs in a page fault would stop
// the whole process, so the disk must first deliver the pages to system calls. TablesOnly does that.
func read(ctx context.Context, path string) snapshot {
	stops := backend.Sweep{Pace: func(int) error { return ctx.Err() }}
	b, err := backend.Open(path, backend.Options{ReadOnly: true, TablesOnly: true, Sweep: stops})
	if err != nil {
		return snapshot{}
	}
	defer b.Close() // error ignored: The file is only read.
	members, err := member.Open(b)
	if err != nil {
		return snapshot{}
	}
	times, err := timeline.Open(b)
	if err != nil {
		return snapshot{}
	}
	return snapshot{
		path:    path,
		cluster: lineage.Cluster{Origin: members.Origin()},
		members: members.Members(),
		at:      b.Position(),
		written: times.Last(),
		used:    !times.Last().IsZero() || hasKeys(b),
	}
}

// maxEmptySize is far above the size of a snapshot without keys.
const maxEmptySize = 1 << 20

// hasKeys reports whether a snapshot has keys, or may have some. Keys have no times if they come from etcd, from an
// early format level, or from before a rebuild.
func hasKeys(b *backend.Backend) bool {
	f, err := os.Open(b.Path())
	if err != nil {
		return true
	}
	defer f.Close() // error ignored: The file is only read.
	// The disk must first deliver the pages of the keys, too. See read.
	if _, err := io.CopyN(io.Discard, f, maxEmptySize); !errors.Is(err, io.EOF) {
		return true
	}
	v := b.View()
	defer v.Release()
	_, _, found := v.Bounds()
	return found
}
