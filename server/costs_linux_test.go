package server

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply/outcome"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testwrites"
)

func sendWrite(ctx context.Context, n *Node, r *requestpb.InternalRaftRequest) (err error) {
	switch {
	case r.Put != nil:
		_, err = n.Put(ctx, r.Put)
	case r.Txn != nil:
		_, err = n.Txn(ctx, r.Txn)
	case r.DeleteRange != nil:
		_, err = n.DeleteRange(ctx, r.DeleteRange)
	case r.LeaseGrant != nil:
		_, err = n.leases.LeaseGrant(ctx, r.LeaseGrant)
	default:
		_, err = n.leases.LeaseRevoke(ctx, r.LeaseRevoke)
	}
	return err
}

// Whatever requests have filled the disk, a deletion and a compaction make room again.
func TestWayOutOfFullDisk(t *testing.T) {
	testenv.SkipLong(t)
	if !testenv.InsideMountNamespace(t) {
		return
	}
	seed, dir := testenv.SeedOr(t, 0), testenv.SmallMount(t, 96<<20)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.cfgs[0].DataDir, c.cfgs[0].MaxTxnKeys = filepath.Join(dir, "data"), 10_000_000
		n := c.run().nodes[0]
		c.raised(n)
		checkKeptValuesAreRefused(t, n, 300, "the disk leaves")
		for round := range uint64(3) {
			var clients sync.WaitGroup
			for client := range uint64(16) {
				clients.Go(func() { fillDisk(t, n, rand.New(rand.NewPCG(seed, round<<8|client))) })
			}
			clients.Wait()
			_, err := n.DeleteRange(t.Context(), &rpcpb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
			must.OK(t, err)
			_, err = n.Compact(t.Context(), &rpcpb.CompactionRequest{Revision: n.Revision(), Physical: true})
			must.OK(t, err)
			time.Sleep(5 * time.Second) // for the end of the alarm
			wantPut(t.Context(), t, n, largePut("k"), nil)
		}
	})
}

// fillDisk sends random writes until many have found no space.
func fillDisk(t *testing.T, n *Node, rng *rand.Rand) {
	for sent, refused := 0, 0; refused < 10; sent++ {
		ctx := t.Context()
		if rng.IntN(2) == 0 {
			ctx = outcome.NewContext(ctx, outcome.ID{Key: fmt.Sprint(rng.Uint64())})
		}
		if err := sendWrite(ctx, n, testwrites.Draw(rng, 400_000)); errors.Is(err, errs.ErrNoSpace) {
			refused++
		} else if sent > 2000 {
			t.Errorf("the alarm was not raised; the last error is %v", err)
			return
		}
	}
}
