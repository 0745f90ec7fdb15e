package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/raftnode"
	"github.com/coordd/coordd/server/applyloop"
	"github.com/coordd/coordd/snap"
	"github.com/coordd/coordd/wal"
	"github.com/coordd/coordd/watch"
)

// A member that needs entries which the others no longer have gets the leader's data file. It
// continues from there, also after a restart.
func TestMemberCatchesUpBySnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for i := range c.cfgs {
			c.cfgs[i].SnapshotCount, c.cfgs[i].CatchUpEntries = 20, raftnode.NoCatchUp
		}
		c.run()
		leader := c.leader()
		away := 0
		for i, n := range c.nodes {
			if n != leader {
				away = i
			}
		}
		lease, err := leader.Leases().LeaseGrant(t.Context(), &rpcpb.LeaseGrantRequest{TTL: 600})
		if err != nil {
			t.Fatal(err)
		}
		c.stop(away)
		for i := range 300 {
			r := &rpcpb.PutRequest{Key: fmt.Appendf(nil, "k%d", i%50), Value: fmt.Append(nil, i), Lease: lease.ID}
			if _, err := leader.Put(t.Context(), r); err != nil {
				t.Fatal(err)
			}
			if i%100 == 99 { // the log is released once the file has it
				if err := leader.applier.Do(t.Context(), func(m *apply.Machine) error { return m.Commit(true) }); err != nil {
					t.Fatal(err)
				}
			}
		}
		if _, err := leader.Compact(t.Context(), &rpcpb.CompactionRequest{Revision: 250, Physical: true}); err != nil {
			t.Fatal(err)
		}
		n := c.start(away)
		c.ready(n)
		for range 2 {
			wantSame(t, leader, n)
			if got := n.data.Leases().Keys(1); got != nil {
				t.Errorf("a lease that does not exist has keys %q", got)
			}
			resp, err := n.Leases().LeaseTimeToLive(t.Context(), &rpcpb.LeaseTimeToLiveRequest{ID: lease.ID, Keys: true})
			if err != nil || len(resp.Keys) != 50 || resp.GrantedTTL != 600 {
				t.Errorf("the lease after the snapshot: %v, %v", resp, err)
			}
			c.stop(away)
			n = c.start(away)
			c.ready(n)
		}
	})
}

// Watchers of a running member miss no events when a snapshot is installed.
func TestWatchGoesOnOverSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1).run()
		n := c.nodes[0]
		first := put(t, n, "k", "1")
		s := n.Hub().Open(watch.StreamOptions{})
		defer s.Close()
		if _, err := s.Create(watch.CreateOptions{Key: []byte("k")}); err != nil {
			t.Fatal(err)
		}
		if err := replaceByOwn(t.Context(), n); err != nil {
			t.Fatal(err)
		}
		put(t, n, "k", "2")
		for got := first; got < first+1; {
			rs, err := s.Next(within(t, testWait))
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range rs {
				events, err := r.Events()
				if err != nil {
					t.Fatal(err)
				}
				for _, e := range events {
					got++
					if e.Kv.ModRevision != got {
						t.Errorf("event at %d, want %d", e.Kv.ModRevision, got)
					}
				}
			}
		}
	})
}

// A slow read of the data file, such as a slow client that receives a snapshot, does not delay the
// installation of a leader's snapshot. The read continues on the old file.
func TestReaderOfOldFileHoldsNothingUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1).run()
		n := c.nodes[0]
		put(t, n, "k", "1")
		ctx := within(t, testWait)
		reader, err := n.Snapshot(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if err := replaceByOwn(ctx, n); err != nil {
			t.Fatal(err)
		}
		put(t, n, "k", "2")
		if size, err := reader.WriteTo(io.Discard); err != nil || size != reader.Size() {
			t.Errorf("%d bytes of %d: %v", size, reader.Size(), err)
		}
		if err := reader.Close(); err != nil {
			t.Error(err)
		}
	})
}

// replaceByOwn replaces the data of n by a copy of them, as if another member had sent it.
func replaceByOwn(ctx context.Context, n *Node) error {
	return n.applier.Replace(ctx, func(_ uint64, store applyloop.Store) error {
		if err := n.applier.Flush(ctx); err != nil {
			return err
		}
		meta, data, err := copyOf(n)
		if err != nil {
			return err
		}
		return store(meta, int64(data.Len()), data)
	})
}

// copyOf returns the data file of n.
func copyOf(n *Node) (*raftpb.SnapshotMetadata, *bytes.Buffer, error) {
	image, err := n.data.File().Snapshot()
	if err != nil {
		return nil, nil, err
	}
	var data bytes.Buffer
	at, err := positionSnapshot(image.Position())
	if err == nil {
		_, err = image.WriteTo(&data)
	}
	return at.GetMetadata(), &data, errors.Join(err, image.Close())
}

// A received snapshot that will not be installed is deleted: at the start, when Raft has refused
// it, and when its MsgSnap never came.
func TestUnusedSnapshotsAreDeleted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1).run()
		n := c.nodes[0]
		receive := func(index uint64) {
			t.Helper()
			file, err := n.snapshots.open(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			var data bytes.Buffer
			if _, err := file.Data.WriteTo(&data); err != nil {
				t.Fatal(err)
			}
			meta := &raftpb.SnapshotMetadata{Index: &index, Term: file.Metadata.Term, ConfState: file.Metadata.ConfState}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel() // the peer layer has ended the call
			if err := errors.Join(n.snapshots.store(ctx, meta, file.Size, &data), file.Close()); err != nil {
				t.Fatal(err)
			}
		}
		left := func() (names []string) {
			files, err := os.ReadDir(n.cfg.dir().Snap())
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range files {
				if f.Name() != filepath.Base(n.cfg.dir().Data()) {
					names = append(names, f.Name())
				}
			}
			return names
		}
		for _, index := range []uint64{n.data.AppliedIndex(), n.data.AppliedIndex() + 1000, n.data.AppliedIndex() + 2000} {
			receive(index)
		}
		c.eventually("the deletion", func() error {
			if names := left(); len(names) > 0 {
				return fmt.Errorf("left are %q", names)
			}
			return nil
		})
		c.stop(0)
		for _, name := range []string{"00000000000003e8.snap.db", "00000000000003e8.snap.meta", "00000000000007d0.snap.db.tmp", "0000000000000bb8.snap.meta.tmp"} {
			if err := os.WriteFile(filepath.Join(n.cfg.dir().Snap(), name), []byte("data"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		n = c.start(0)
		if names := left(); len(names) > 0 {
			t.Errorf("after a start, left are %q", names)
		}
		c.ready(n)
	})
}

// wantSame fails the test unless both nodes have the same history.
func wantSame(t *testing.T, a, b *Node) {
	t.Helper()
	if err := patiently(func() error { return b.LinearizableWait(t.Context()) }); err != nil {
		t.Fatal(err)
	}
	rev := a.Revision()
	x, err := a.HashKV(t.Context(), rev)
	if err != nil {
		t.Fatal(err)
	}
	y, err := b.HashKV(t.Context(), rev)
	if err != nil {
		t.Fatal(err)
	}
	if x.Hash != y.Hash || x.CompactRevision != y.CompactRevision {
		t.Errorf("at revision %d: hash %x compacted %d, and hash %x compacted %d", rev, x.Hash, x.CompactRevision, y.Hash, y.CompactRevision)
	}
}

// A snapshot that Raft does not need is not stored, so it cannot replace one that is about to be
// installed.
func TestUnneededSnapshotIsNotStored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1).run()
		n := c.nodes[0]
		put(t, n, "k", "1")
		index, term := n.data.AppliedIndex(), n.Term()
		data := bytes.NewReader(make([]byte, 1000))
		meta := &raftpb.SnapshotMetadata{Index: &index, Term: &term}
		if err := n.snapshots.store(t.Context(), meta, int64(data.Len()), data); err != nil || data.Len() > 0 {
			t.Errorf("%d bytes are left to read: %v", data.Len(), err)
		}
		if path, err := n.store.Snaps.Find(wal.Position{Index: index, Term: term}); !errors.Is(err, snap.ErrNotFound) {
			t.Errorf("stored as %s: %v", path, err)
		}
	})
}
