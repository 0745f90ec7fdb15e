package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/archive"
	replayer "github.com/coordd/coordd/archive/replay"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/server"
)

// stage is the state of a cluster after a change, which was made between two readings of the wall clock.
type stage struct {
	call, back time.Time
	revision   int64
	keys       map[string]cell
	leases     []int64
	roles      []string
	// stored describes the leases. Only readFile sets it.
	stored map[int64]storedLease
}

// String describes the state.
func (m stage) String() string {
	return fmt.Sprintf("revision %d with the leases %v and the roles %v", m.revision, m.leases, m.roles)
}

func (m stage) same(o stage) bool {
	return m.revision == o.revision && maps.Equal(m.keys, o.keys) && slices.Equal(m.leases, o.leases) && slices.Equal(m.roles, o.roles)
}

// read sets the state to that of a member.
func (m *stage) read(ctx context.Context, n *server.Node) (err error) {
	if m.keys, err = content(ctx, n); err != nil {
		return err
	}
	all, err := n.Leases().LeaseLeases(ctx)
	m.revision, m.roles, m.leases = n.Revision(), n.Users().Roles(), nil
	for _, l := range all.GetLeases() {
		m.leases = append(m.leases, l.ID)
	}
	slices.Sort(m.leases)
	return err
}

// readFile sets the state to that of a data file.
func (m *stage) readFile(path string) error {
	file, err := apply.Open(path, apply.Options{Backend: backend.Options{ReadOnly: true}})
	if err != nil {
		return err
	}
	m.revision, m.roles, m.keys = file.KV.Revision(), file.Auth.Published().Roles(), map[string]cell{}
	m.stored = map[int64]storedLease{}
	for _, l := range file.Leases.List() {
		m.stored[int64(l.ID)] = storedLease{file.Leases.Details(l.ID), l.TTL, l.Left()}
		m.leases = append(m.leases, int64(l.ID))
	}
	slices.Sort(m.leases)
	_, err = file.KV.Range([]byte{0}, []byte{0}, mvcc.RangeOptions{}, func(row []byte) error {
		kv := &kvpb.KeyValue{}
		err := kv.UnmarshalVT(row)
		m.keys[string(kv.Key)] = cellOf(kv)
		return err
	})
	return errors.Join(err, file.Close())
}

// restored returns the state for a target. refusal is set if the catalog has none.
func (u *archiving) restored(c *archive.Catalog, t archive.Target) (m stage, refusal error) {
	plan, err := c.Choose(u.stop, t)
	if err != nil {
		return m, err
	}
	path := filepath.Join(u.dir, "replayed.db")
	state, err := replayer.Build(u.stop, c.Archive, plan, path, replayer.Options{})
	if err != nil && t.Revision != 0 && u.mayGap { // only the replay finds that the revision is in a gap
		return m, err
	}
	if err == nil {
		err = errors.Join(m.readFile(path), os.Remove(path))
	}
	if err != nil || state.Revision != m.revision {
		u.violate("the restore of %+v names revision %d, and has %d: %v", t, state.Revision, m.revision, err)
	}
	return m, nil
}

// checkRestores compares the archive with the stages.
func (u *archiving) checkRestores() {
	c, err := (&archive.Archive{Store: bucketLink{bucket: u.bucket}, Location: "bucket"}).Load(u.stop)
	if err != nil || len(c.Clusters) != 1 {
		u.violate("the archive has no single cluster: %v", err)
		return
	}
	windows, last := c.Clusters[0].Windows, u.stages[len(u.stages)-1]
	u.count(func(s *Stats) { u.mayGap = u.mayGap || s.Snapshots > 0 }) // a member that got one lacks the entries before it
	for _, w := range windows {
		// What the retention has half deleted, or a late upload after it, is before a gap, too.
		if w.Fork || w != windows[len(windows)-1] && !u.mayGap && (u.retention == 0 || len(w.Snapshots) > 0) {
			u.violate("the archive has a gap or a fork (%t) after %v, without a reason", w.Fork, w.End())
		}
	}
	u.noteReached(windows)
	if got, refusal := u.restored(c, archive.Target{}); !got.same(last) {
		u.violate("the newest state of the archive is %v (%v), but two seconds before the loss it was %v", got, refusal, last)
	}
	path := filepath.Join(u.dir, "verified.db")
	if _, err := replayer.Verify(u.stop, c.Archive, windows[len(windows)-1], path, replayer.Options{}); err != nil {
		u.violate("the archive does not pass its verification: %v", err)
	}
	u.checkAt(c, u.wall().Add(-retained), !u.jumped)
	for range 6 {
		m := u.stages[u.rng.IntN(len(u.stages))]
		at := []time.Time{m.call.Add(-time.Millisecond), m.back.Add(time.Second + time.Millisecond)}[u.rng.IntN(2)]
		u.checkAt(c, at, !u.jumped && (u.retention == 0 || u.wall().Sub(at) <= retained))
	}
	m := u.stages[u.rng.IntN(len(u.stages))]
	if got, refusal := u.restored(c, archive.Target{Revision: m.revision}); refusal == nil && !maps.Equal(got.keys, m.keys) {
		u.violate("the restore of revision %d has %v, and other keys", m.revision, got)
	}
}

func (u *archiving) noteReached(windows []*archive.Window) {
	w := windows[len(windows)-1]
	if len(windows) > 1 && u.mayGap {
		u.reached(archiveGap)
	}
	if u.retention > 0 && len(w.Snapshots) > 0 && w.Snapshots[0].Revision > 1 && !u.mayGap {
		u.reached(archiveExpired)
	}
}

// checkAt restores the state at a time. If needed is set, a gap is the only reason to refuse.
func (u *archiving) checkAt(c *archive.Catalog, at time.Time, needed bool) {
	got, refusal := u.restored(c, archive.Target{At: at})
	if refusal != nil {
		if strings.Contains(refusal.Error(), "a clock was changed") {
			u.reached(archiveAmbiguous)
		}
		if needed && !u.mayGap && at.After(u.stages[0].call.Add(time.Second)) {
			u.violate("the state of %v ago cannot be restored: %v", u.wall().Sub(at), refusal)
		}
		return
	}
	fits := got.same(stage{revision: 1}) && u.stages[0].back.Add(time.Second).After(at)
	for i, m := range u.stages {
		next := stage{call: at.Add(time.Hour), back: at.Add(time.Hour)}
		if i+1 < len(u.stages) {
			next = u.stages[i+1]
		}
		fits = fits || got.same(m) && !m.call.After(at) && next.back.Add(time.Second).After(at)
		// The retention may have deleted one of two states with the same time.
		if certain := !m.back.Add(time.Second).After(at) && next.call.After(at); certain && !got.same(m) && u.retention == 0 && !u.mayGap {
			u.violate("the restore of %v ago has %v, but the cluster had %v", u.wall().Sub(at), got, m)
		}
	}
	if !fits {
		u.violate("the restore of %v ago has %v, which the cluster did not have in the second before that", u.wall().Sub(at), got)
	}
}
