package server

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
)

// One commit removes a bounded number of compacted rows, even if the disk is slower than the apply loop.
func TestCommitsOfCompactionAreSmall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		const batch, rows = 10, 500
		blocked := make(chan chan struct{}, 1) // contains a channel that the next commit waits for
		c.cfgs[0].CompactionBatch = batch
		c.cfgs[0].CommitBy = func(write func() error) error {
			select {
			case disk := <-blocked:
				<-disk
			default:
			}
			return write()
		}
		n := c.run().nodes[0]
		for range rows {
			put(t, n, "k", "v")
		}
		disk := make(chan struct{})
		blocked <- disk
		put(t, n, "k", "v")
		if _, err := n.Compact(t.Context(), &rpcpb.CompactionRequest{Revision: n.Revision()}); err != nil {
			t.Fatal(err)
		}
		removing := func() (rows int) {
			t.Helper()
			err := n.applier.Do(within(t, testWait), func(m *apply.Machine) error {
				rows = m.Backend.Removals().Queued
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			return rows
		}
		c.eventually("the next commit removes as much as it may", func() error {
			if removing() < stepsPerCommit*batch {
				return errors.New("less")
			}
			return nil
		})
		for range 20 {
			put(t, n, "k", "v") // each batch could do a step
		}
		if got := removing(); got > (stepsPerCommit+1)*batch {
			t.Errorf("one commit removes %d rows", got)
		}
		close(disk)
		if err := n.applier.WaitCompacted(within(t, testWait)); err != nil {
			t.Fatal(err)
		}
	})
}

// A long interval between commits does not slow a compaction down.
func TestCompactionWithLongBatchInterval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		const batch, rows = 10, 500
		c.cfgs[0].CompactionBatch, c.cfgs[0].BatchInterval = batch, time.Minute
		n := c.run().nodes[0]
		for range rows {
			put(t, n, "k", "v")
		}
		if _, err := n.Compact(t.Context(), &rpcpb.CompactionRequest{Revision: n.Revision()}); err != nil {
			t.Fatal(err)
		}
		if err := n.applier.WaitCompacted(within(t, 5*time.Second)); err != nil {
			t.Fatal(err)
		}
	})
}

// stepsPerCommit is the number of steps of a compaction whose rows one commit may remove.
const stepsPerCommit = 5

// A defragmentation right after a compaction copies none of the rows that this removes.
func TestDefragmentationAfterCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.cfgs[0].CompactionBatch = 1
		n := c.run().nodes[0]
		for range 100 {
			put(t, n, "k", strings.Repeat("v", 20_000))
		}
		_, err := n.Compact(t.Context(), &rpcpb.CompactionRequest{Revision: n.Revision()})
		if err := errors.Join(err, n.Defragment(t.Context())); err != nil {
			t.Fatal(err)
		}
		if total, _ := n.data.File().Size(); total > 200_000 {
			t.Errorf("the file has %d bytes", total)
		}
	})
}
