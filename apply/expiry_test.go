package apply_test

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/lease"
	"github.com/coordd/coordd/member"
)

func expiry(leaseTerm uint64, ids ...int64) *requestpb.InternalRaftRequest {
	return &requestpb.InternalRaftRequest{
		Header:      &requestpb.RequestHeader{LeaseTerm: leaseTerm},
		LeaseExpiry: &requestpb.LeaseExpiryRequest{Ids: ids},
	}
}

// replicaWithLeases returns a replica with leases from 1 on, which have the given numbers of keys.
func replicaWithLeases(t *testing.T, level member.Level, keys ...int) *replica {
	r := newReplica(t)
	r.do(raise(level, testOrigin))
	for i, n := range keys {
		r.do(grantReq(int64(i+1), 60))
		for k := range n {
			r.do(put(fmt.Sprint(i, "/", k), "v", int64(i+1)))
		}
	}
	return r
}

func TestExpiryEqualsSingleRevokes(t *testing.T) {
	ids := []int64{3, 77, 2, 1, 3}
	many, single := replicaWithLeases(t, member.OwnerLevel, 2, 0, 3, 1), replicaWithLeases(t, member.OwnerLevel, 2, 0, 3, 1)
	var want apply.Result
	for _, id := range ids {
		res := single.append(1, revoke(id, 1))
		want.Events, want.Leases = append(want.Events, res.Events...), append(want.Leases, res.Leases...)
	}
	got := many.append(1, expiry(1, ids...))
	if len(got.Events) != 5 || !reflect.DeepEqual(got.Events, want.Events) || !slices.Equal(got.Leases, want.Leases) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if many.crash(); len(many.leasesOfKeys(t)) != 1 || many.m.Leases.Len() != 1 {
		t.Errorf("after a crash: %v", many.leasesOfKeys(t))
	}
}

func TestExpiryIsBoundedByKeys(t *testing.T) {
	r := replicaWithLeases(t, member.OwnerLevel, 999, 1, 1)
	if res := r.append(1, expiry(1, 1, 2, 3)); len(res.Events) != 1000 || r.m.Leases.Len() != 1 {
		t.Errorf("%d keys were deleted, and %d leases are left", len(res.Events), r.m.Leases.Len())
	}
}

func TestExpiryIsRefused(t *testing.T) {
	r := replicaWithLeases(t, member.LeaseLevel, 1)
	refused := func(why string, term, leaseTerm uint64, want error) {
		t.Helper()
		if err := r.append(term, expiry(leaseTerm, 1)).Err; err == nil || want != nil && !errors.Is(err, want) || r.m.Leases.Len() != 1 {
			t.Fatalf("%s: got %v, with %d leases", why, err, r.m.Leases.Len())
		}
	}
	refused("below the level", 1, 1, nil)
	r.do(raise(member.OwnerLevel, testOrigin))
	refused("without a term", 1, 0, nil)
	refused("of a deposed leader", 2, 1, errs.ErrLeaderChanged)
	r.append(2, &requestpb.InternalRaftRequest{Alarm: &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_ACTIVATE, Alarm: rpcpb.AlarmType_CORRUPT}})
	refused("with corrupt data", 2, 2, errs.ErrCorrupt)
}

func TestExpiryIsDatedAndNamesItsLeases(t *testing.T) {
	e := entryOf(t, 1, 1, expiry(1, 5, -6))
	new(apply.Stamper).Stamp(1, []*raftpb.Entry{e}, time.UnixMilli(7))
	if ms, _ := apply.StampOf(e); ms != 7 || !slices.Equal(apply.Expires(e), []lease.ID{5, -6}) {
		t.Errorf("time %d, leases %v", ms, apply.Expires(e))
	}
}
