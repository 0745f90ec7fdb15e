package space

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/memberpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/apply/check"
	"github.com/coordd/coordd/apply/outcome"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testwrites"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/server/applyloop"
	"github.com/coordd/coordd/server/request"
)

// till charges and applies requests, as a member with a nearly full disk does.
type till struct {
	*applyloop.State
	t       *testing.T
	machine *apply.Machine
	reserve *Reserve
}

func (till) CatchUp(context.Context) error { return nil }
func (till) MaxSteps() int64               { return 500_000 }
func (till) LargestValues() int64          { return 1 }

func newTill(t *testing.T) till {
	m, err := apply.Open(filepath.Join(t.TempDir(), "db"), apply.Options{Backend: backend.Options{NoSync: true}})
	must.OK(t, err)
	t.Cleanup(func() { _ = m.Close() })
	state, u := applyloop.NewState(m, 1), disk(200*mb, 1000*mb, 800*mb, 800*mb, 3)
	x := till{state, t, m, &Reserve{data: state}}
	x.reserve.last.Store(&u)
	raise := member.Raise{Level: member.OwnerLevel, Origin: 1, Version: "3.7.0"}
	x.apply(&requestpb.InternalRaftRequest{ClusterVersionSet: &memberpb.ClusterVersionSetRequest{Ver: raise.String()}})
	return x
}

// charge returns the demand of a request. It gives a write of keys its id.
func (x till) charge(r *requestpb.InternalRaftRequest, id outcome.ID) demand {
	user := strings.Repeat("u", int(x.machine.Position().Index%2)*1024)
	r.Header = &requestpb.RequestHeader{Username: user}
	switch {
	case r.LeaseGrant != nil:
		return x.reserve.demand(charge{cost: check.LeaseGrantCost}, r.LeaseGrant)
	case r.LeaseRevoke != nil:
		return x.reserve.demand(charge{}, r.LeaseRevoke)
	}
	if r.Header.Write = id.Write; id.Key != "" {
		r.Header.Key = outcome.NewKey(id.Key, "", nil)
	}
	if r.DeleteRange != nil {
		return x.reserve.demand(charge{id: id, user: user}, r.DeleteRange)
	}
	c, _, err := new(request.CostLimiter).Await(x.t.Context(), x, "", r, time.Hour)
	must.OK(x.t, err)
	if r.Put != nil {
		return x.reserve.demand(charge{cost: c.Bytes, id: id, user: user}, r.Put)
	}
	return x.reserve.demand(charge{cost: c.Bytes, id: id, user: user}, r.Txn)
}

// apply returns the bytes of the rows that a request adds.
func (x till) apply(r *requestpb.InternalRaftRequest) int64 {
	data, err := r.MarshalVT()
	must.OK(x.t, err)
	index, before := x.machine.Position().Index+1, x.tables()
	x.machine.Apply(&raftpb.Entry{Index: &index, Data: data}, nil)
	_, events := x.machine.Publish()
	must.OK(x.t, x.machine.Commit(true))
	size := max(x.tables()-before, 0)
	for _, e := range events {
		key := backend.EncodeRowKey(backend.RowID{Revision: e.Rev, Tombstone: e.Tombstone})
		size += rowHeader + len(key.Bytes()) + len(e.Row)
	}
	return int64(size)
}

// rowHeader is the size of an element of a leaf of bbolt.
const rowHeader = 16

// tables returns the bytes of leases and outcomes.
func (x till) tables() (size int) {
	for _, b := range []backend.Bucket{backend.BucketLease, backend.BucketOutcomes} {
		must.OK(x.t, x.machine.Backend.ForEach(b, func(k, v []byte) error {
			size += rowHeader + len(k) + len(v)
			return nil
		}))
	}
	return size
}

func TestNoRequestStoresMoreThanItsCharge(t *testing.T) {
	testenv.SkipLong(t)
	x, rng := newTill(t), rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	for i := range uint64(2000) {
		ids := []outcome.ID{{}, {Key: fmt.Sprint(i)}, {Write: &coorddpb.WriteID{Client: i, Sequence: 1, Origin: 1}}}
		r := testwrites.Draw(rng, 20_000)
		if charged, stored := x.charge(r, ids[i%3]).total(), x.apply(r); stored > charged {
			t.Fatalf("request %d has stored %d bytes for a charge of %d: %.300v", i, stored, charged, r)
		}
	}
}

func TestIdempotencyKeysStopAtFloor(t *testing.T) {
	nothing := &requestpb.InternalRaftRequest{DeleteRange: &rpcpb.DeleteRangeRequest{Key: []byte("missing")}}
	x := newTill(t)
	if d, stored := x.charge(nothing, outcome.ID{Key: "a"}), x.apply(nothing); stored == 0 || d.tombstones < stored {
		t.Errorf("the demand is %+v for %d bytes", d, stored)
	}
}
