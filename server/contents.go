package server

import (
	"context"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/server/applyloop"
)

// Contents computes checksums and opens snapshots of a member's data file. It belongs to a Node.
// Any goroutine may call its methods.
type Contents struct {
	data    *applyloop.State
	loop    *applyloop.Loop
	header  func(revision int64) *rpcpb.ResponseHeader
	metrics *metrics
}

// newContents returns the part that reads the whole data file.
func (n *Node) newContents(applier *applyloop.Loop) *Contents {
	return &Contents{
		data:    n.data,
		loop:    applier,
		header:  n.Header,
		metrics: n.metrics,
	}
}

// Hash returns a checksum of the whole data file, and the revision of its contents.
func (c *Contents) Hash(ctx context.Context) (hash uint32, revision int64, err error) {
	begin := time.Now()
	defer func() { c.metrics.hash.Observe(time.Since(begin).Seconds()) }()
	return c.loop.Hash(ctx)
}

// HashKV returns a checksum of all versions of the keys up to a revision. revision ≤ 0 stands for
// the current one. Members whose answers have the same revision and compacted revision have equal
// hashes.
func (c *Contents) HashKV(ctx context.Context, revision int64) (*rpcpb.HashKVResponse, error) {
	begin := time.Now()
	defer func() { c.metrics.hashKV.Observe(time.Since(begin).Seconds()) }()
	h, err := c.data.HashKV(ctx, revision)
	if err != nil {
		return nil, err
	}
	return &rpcpb.HashKVResponse{
		Header:          c.header(0),
		Hash:            h.Sum,
		CompactRevision: h.Compacted,
		HashRevision:    h.Rev,
	}, nil
}

// Snapshot opens a snapshot of the data file with everything that is applied now. The caller must
// close it.
func (c *Contents) Snapshot(ctx context.Context) (*backend.Snapshot, error) {
	return c.loop.Snapshot(ctx)
}
