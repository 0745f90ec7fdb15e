package server

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/server/applyloop"
)

// The copy of a defragmentation never replaces the data file that a snapshot has brought.
func TestSnapshotDuringDefragmentation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		var begun atomic.Pointer[chan struct{}] // the next commit closes it, and waits for end
		end := make(chan struct{})
		c.cfgs[0].CommitBy = func(write func() error) error {
			if b := begun.Swap(nil); b != nil {
				close(*b)
				<-end
			}
			return write()
		}
		n := c.run().nodes[0]
		put(t, n, "k", "v")
		defragmented, installed := make(chan error, 1), make(chan error, 1)
		commit, ctx := make(chan struct{}), within(t, testWait)
		go func() {
			installed <- n.applier.Replace(ctx, func(_ uint64, store applyloop.Store) error {
				flushed := n.applier.Flush(ctx) // so the next commit is the last step of the copy
				meta, data, err := copyOf(n)
				begun.Store(&commit)
				go func() { defragmented <- n.Defragment(ctx) }()
				<-commit
				if err = errors.Join(flushed, err); err != nil {
					return err
				}
				return store(meta, int64(data.Len()), data)
			})
		}()
		<-commit
		select {
		case err := <-installed:
			t.Errorf("installed a snapshot while a copy was replacing the data file: %v", err)
			installed <- err
		case <-time.After(200 * time.Millisecond): // it waits
		}
		close(end)
		if err := errors.Join(<-defragmented, <-installed); err != nil {
			t.Fatal(err)
		}
		put(t, n, "k", "w")
		applied := n.data.AppliedIndex()
		c.stop(0)
		if pos, err := backend.PositionOf(c.cfgs[0].dir().Data()); err != nil || pos.Index < applied {
			t.Errorf("the data file is at entry %d, but had %d: %v", pos.Index, applied, err)
		}
		if got := get(t, c.start(0), "k", true); got != "w" {
			t.Errorf("k is %q", got)
		}
	})
}
