package server

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/raftnode"
)

// Entries that change nothing do not keep the WAL, whether they are many or large.
func TestIdleEntriesReleaseWAL(t *testing.T) {
	t.Parallel()
	value := make([]byte, 4<<10)
	txn := func(value []byte) *requestpb.InternalRaftRequest {
		return &requestpb.InternalRaftRequest{Txn: &rpcpb.TxnRequest{
			Compare: []*rpcpb.Compare{{Key: []byte("none"), Target: rpcpb.Compare_VERSION, Result: rpcpb.Compare_EQUAL, TargetUnion: &rpcpb.Compare_Version{Version: 7}}},
			Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestPut{RequestPut: &rpcpb.PutRequest{Key: []byte("k"), Value: value}}}},
		}}
	}
	for _, tc := range []struct {
		name    string
		entries int
		count   uint64 // SnapshotCount
		behind  uint64 // by how many entries the data file may be behind in the end
		alarm   bool
		request *requestpb.InternalRaftRequest
		err     error
	}{
		{"put without space", 400, 50, 50, true, &requestpb.InternalRaftRequest{Put: &rpcpb.PutRequest{Key: []byte("k"), Value: value}}, errs.ErrNoSpace},
		{"failed comparison", 400, 50, 50, false, txn(value), nil},
		{"large failed comparison", 40, 0, 8, false, txn(make([]byte, 1<<20)), nil},
		{"delete of no key", 400, 50, 50, false, &requestpb.InternalRaftRequest{DeleteRange: &rpcpb.DeleteRangeRequest{Key: value}}, nil},
		{"revoke of no lease", 400, 50, 50, false, &requestpb.InternalRaftRequest{LeaseRevoke: &rpcpb.LeaseRevokeRequest{ID: 7}}, errs.ErrLeaseNotFound},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1)
				c.cfgs[0].SnapshotCount, c.cfgs[0].CatchUpEntries = tc.count, raftnode.NoCatchUp
				c.cfgs[0].SegmentBytes, c.cfgs[0].UnsafeNoFsync = 64<<10, true
				n := c.run().nodes[0]
				if tc.alarm {
					if err := raiseNoSpace(t.Context(), n, 77); err != nil { // a member would clear its own alarm
						t.Fatal(err)
					}
				}
				if err := n.applier.Flush(t.Context()); err != nil { // nothing is left that would be committed in time
					t.Fatal(err)
				}
				for range tc.entries {
					if _, err := n.propose(t.Context(), tc.request); !errors.Is(err, tc.err) {
						t.Fatal(err)
					}
				}
				testbed.Eventually(t, "the release of the WAL", func() error {
					file, applied, count := n.data.File().Position().Index, n.data.AppliedIndex(), segments(t, n)
					if file+tc.behind < applied || count > int(tc.behind)+4 {
						return fmt.Errorf("the data file is at entry %d of %d, and the WAL has %d segments", file, applied, count)
					}
					return nil
				})
			})
		})
	}
}

// The apply loop does not wait for the disk while background jobs do.
func TestApplyLoopNeverWaitsForDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk := &stuckDisk{}
		plan := &simfs.Plan{}
		plan.Add(simfs.Fault{Op: simfs.OpRemove, Path: "*.wal", Hook: func(simfs.Op, string) { disk.pass("delete a WAL segment") }})
		c := newCluster(t, 1)
		cfg := &c.cfgs[0]
		cfg.SnapshotCount, cfg.CatchUpEntries, cfg.SegmentBytes = 20, raftnode.NoCatchUp, 64<<10
		cfg.FS = simfs.WithFaults(vfs.OS(), plan)
		cfg.CommitBy = func(write func() error) error { disk.pass("commit"); return write() }
		n := c.run().nodes[0]
		defer disk.free()
		ctx := within(t, testWait)
		putMany := func(count int) {
			t.Helper()
			for range count {
				if _, err := n.Put(ctx, &rpcpb.PutRequest{Key: []byte("k"), Value: make([]byte, 4<<10)}); err != nil {
					t.Fatal(err)
				}
			}
		}
		for _, tc := range []struct {
			stuck string
			do    func() error
		}{
			{"delete a WAL segment", func() error { return nil }},
			{"commit", func() error { _, _, err := n.Hash(ctx); return err }},
			{"commit", func() error {
				s, err := n.Snapshot(ctx)
				if err == nil {
					err = s.Close()
				}
				return err
			}},
			{"commit", func() error {
				_, err := n.Compact(ctx, &rpcpb.CompactionRequest{Revision: n.Revision(), Physical: true})
				return err
			}},
		} {
			reached := disk.stick(tc.stuck)
			putMany(1)
			done := make(chan error, 1)
			go func() { done <- tc.do() }()
			for waiting := true; waiting; {
				putMany(1)
				select {
				case <-reached:
					waiting = false
				default:
				}
			}
			putMany(50)
			disk.free()
			if err := <-done; err != nil {
				t.Errorf("after a disk that was stuck at %q: %v", tc.stuck, err)
			}
		}
	})
}

// stuckDisk blocks one kind of operation.
type stuckDisk struct {
	mu      sync.Mutex
	what    string        // the operation
	reached chan struct{} // has room for one; receives when an operation is held up
	release chan struct{} // closed to end that
}

// stick blocks all operations of a kind until free is called.
func (d *stuckDisk) stick(what string) (reached <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.what, d.reached, d.release = what, make(chan struct{}, 1), make(chan struct{})
	return d.reached
}

func (d *stuckDisk) free() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.what != "" {
		d.what = ""
		close(d.release)
	}
}

func (d *stuckDisk) pass(what string) {
	d.mu.Lock()
	stuck, reached, free := d.what == what, d.reached, d.release
	d.mu.Unlock()
	if stuck {
		select {
		case reached <- struct{}{}:
		default: // an earlier one was held up, too
		}
		<-free
	}
}

// segments returns the number of WAL files of n.
func segments(t *testing.T, n *Node) (count int) {
	t.Helper()
	files, err := os.ReadDir(n.cfg.dir().WALDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if strings.HasSuffix(f.Name(), ".wal") {
			count++
		}
	}
	return count
}

// A compaction of scattered rows needs many commits. Writes must get theirs in between, or the tail fills.
func TestWritesPassASlowCompaction(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const rows, commit = 4000, 500 * time.Millisecond
		var slow atomic.Bool
		c := newCluster(t, 1)
		c.cfgs[0].CommitBy = func(write func() error) error {
			if slow.Load() {
				time.Sleep(commit)
			}
			return write()
		}
		n := c.run().nodes[0]
		put := func(key int) (revision int64) {
			r, err := n.Put(t.Context(), &rpcpb.PutRequest{Key: fmt.Append(nil, key), Value: make([]byte, 24<<10)})
			if err != nil {
				t.Fatal(err)
			}
			return r.Header.Revision
		}
		for i := range rows {
			put(i * min(i%3, 1)) // every third row is replaced
		}
		last := put(0)
		time.Sleep(time.Second)
		slow.Store(true)
		compacted := make(chan error, 1)
		go func() {
			_, err := n.Compact(t.Context(), &rpcpb.CompactionRequest{Revision: last, Physical: true})
			compacted <- err
		}()
		var longest time.Duration
		for len(compacted) == 0 {
			put(0)
			begin := time.Now()
			for index := n.data.AppliedIndex(); n.data.File().Position().Index < index; {
				time.Sleep(10 * time.Millisecond)
			}
			longest = max(longest, time.Since(begin))
		}
		if err := <-compacted; err != nil || longest > 5*commit {
			t.Errorf("a write reached the data file after %v; the compaction returns %v", longest, err)
		}
	})
}
