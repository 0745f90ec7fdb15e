package server

import (
	"context"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/server/request"
	"github.com/coordd/coordd/server/space"
)

// startSpace is the free space, in bytes, below which a start may fail to write the WAL or the data file.
const startSpace = 8 << 20

// newQuota returns the part that enforces the quota. On a nearly full disk, it makes room for the start.
func (n *Node) newQuota() *space.Quota {
	n.releaseAtStart()
	return &space.Quota{
		Data:            n.data,
		Bytes:           n.cfg.QuotaBytes,
		MaxRequestBytes: n.cfg.MaxRequestBytes,
		Alarm:           n.Alarm,
		Reserve:         space.NewReserve(n.data, spaceMember{n}, n.cfg.requestTimeout()),
		Defragment:      n.Defragment,
		Leads:           leaderView{n}.IsSelf,
		Connected:       n.hasConnection,
		Interval:        n.cfg.tuning.quota,
		Logger:          n.lg,
	}
}

// AwaitCompaction waits until writes can use the space that the last compaction has freed. It returns at once
// if space is not short.
func (n *Node) AwaitCompaction(ctx context.Context) error { return n.space.AwaitCompaction(ctx) }

// DiskShortage returns what this member needs while its disk is too full for writes, and otherwise "".
func (n *Node) DiskShortage() string { return n.space.Reserve.Shortage() }

// releaseAtStart releases all entries that are in the data file if the disk with the WAL is too full for a start.
func (n *Node) releaseAtStart() {
	if free, err := (spaceMember{n}).WALFree(); err == nil && free < startSpace {
		_ = n.store.Log.Release(n.data.File().Position().Index) // the next write reports a disk that is still full
	}
}

// spaceMember implements [space.Member].
type spaceMember struct{ n *Node }

// AwaitProposed proposes an entry that changes nothing.
func (m spaceMember) AwaitProposed(ctx context.Context) error {
	_, err := m.n.Alarm(auth.AsMember(ctx), &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_GET})
	return err
}

func (m spaceMember) Flush(ctx context.Context) error { return m.n.applier.Flush(ctx) }

func (m spaceMember) WaitCompacted(ctx context.Context) error { return m.n.applier.WaitCompacted(ctx) }

func (m spaceMember) ReleaseWAL(keep int64) error {
	return request.APIError(m.n.raft.CompactWithin(m.n.data.File().Position().Index, uint64(keep)))
}

func (m spaceMember) HeldBytes() int64 { return m.n.store.Log.HeldBytes() }

func (m spaceMember) FreeHeld(bytes int64) error { return m.n.raft.FreeHeld(bytes) }

func (m spaceMember) WALFree() (int64, error) { return m.n.cfg.FS.Free(m.n.cfg.dir().WALDir()) }

func (m spaceMember) WALApart() bool {
	wal, data := m.n.cfg.dir().WALDir(), m.n.cfg.dir().Snap()
	return !vfs.SameFileSystem(wal, data) && vfs.SameFileSystem(wal, wal) // the second call fails if it is unknown
}

// newDefragmenter returns the part that gives free pages of the data file back to the file system.
func (n *Node) newDefragmenter() *space.Defragmenter {
	return space.NewDefragmenter(space.DefragOptions{
		File:     func() space.File { return roomyFile{n.data.File(), n} },
		AtStart:  n.cfg.StartDefrag,
		Pacer:    n.cfg.pacer,
		Ending:   n.ending,
		Inflight: n.metrics.disk.defragInflight,
		Took:     n.metrics.disk.defrag,
		Logger:   n.lg,
	})
}

// Defragment replaces the data file by one without free space. If ctx ends, the defragmentation
// continues without the caller.
func (n *Node) Defragment(ctx context.Context) error { return n.defragmenter.Defragment(ctx) }
