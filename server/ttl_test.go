package server

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/lease"
	"github.com/coordd/coordd/member"
)

// nested returns a transaction that has a put deep in the branch that does not run.
func nested(put *rpcpb.PutRequest) *rpcpb.TxnRequest {
	inner := &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestPut{RequestPut: put}}}}
	return &rpcpb.TxnRequest{Failure: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestTxn{RequestTxn: inner}}}}
}

func TestPutWithTTLIsChecked(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t, 1).run().nodes[0]
		for put, want := range map[*rpcpb.PutRequest]error{
			{TtlSeconds: 5}: nil,
			{TtlSeconds: 5, Lease: 1, IgnoreLease: true}: nil,
			{TtlSeconds: -1}:                   errs.ErrPutTTLInvalid,
			{TtlSeconds: 5, Lease: 1}:          errs.ErrPutTTLInvalid,
			{TtlSeconds: 5, IgnoreLease: true}: errs.ErrPutTTLInvalid,
			{TtlSeconds: lease.MaxTTL + 1}:     errs.ErrLeaseTTLTooLarge,
		} {
			put.Key = []byte("k")
			before := proto.CloneOf(put)
			_, plain := n.Put(t.Context(), put)
			_, inTxn := n.Txn(t.Context(), nested(put))
			if !errors.Is(plain, want) || !errors.Is(inTxn, want) || !proto.Equal(put, before) {
				t.Errorf("%v: %v and %v, want %v; the request is now %v", before, plain, inTxn, want, put)
			}
		}
		if all := n.data.Leases().List(); len(all) != 1 || all[0].TTL != 5 {
			t.Errorf("leases %v", all)
		}
	})
}

// The first lease of a new cluster has its name, at every member.
func TestLeaseName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		name := strings.Repeat("ä", lease.MaxName/2)
		granted, err := c.nodes[0].Leases().LeaseGrant(t.Context(), &rpcpb.LeaseGrantRequest{TTL: 60, Name: name})
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range c.nodes {
			for asked, want := range map[bool]string{true: name, false: ""} {
				r, err := n.Leases().LeaseTimeToLive(t.Context(), &rpcpb.LeaseTimeToLiveRequest{ID: granted.ID, WithName: asked})
				if err != nil || r.Name != want {
					t.Errorf("asked for the name: %v; got %v, %v", asked, r, err)
				}
			}
		}
		for _, bad := range []string{name + "x", "\xff"} {
			_, err := c.nodes[0].Leases().LeaseGrant(t.Context(), &rpcpb.LeaseGrantRequest{TTL: 60, Name: bad})
			if !errors.Is(err, errs.ErrLeaseNameInvalid) {
				t.Errorf("name %q: %v", bad, err)
			}
		}
	})
}

// While the level is held, a put with a TTL is refused. Leases lose their names, and only the first ones wait.
func TestLeaseFeaturesBelowTheirLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.cfgs[0].MaxFormatLevel = member.FirstLevel
		n := c.run().nodes[0]
		put := &rpcpb.PutRequest{Key: []byte("k"), TtlSeconds: 5}
		_, plain := n.Put(t.Context(), put)
		_, inTxn := n.Txn(t.Context(), nested(put))
		if !errors.Is(plain, errs.ErrPutTTLUnsupported) || !errors.Is(inTxn, errs.ErrPutTTLUnsupported) {
			t.Errorf("%v and %v", plain, inTxn)
		}
		begin := time.Now()
		for range 10 {
			r, err := n.Leases().LeaseGrant(t.Context(), &rpcpb.LeaseGrantRequest{TTL: 60, Name: "ann"})
			if err != nil || n.data.Leases().Details(lease.ID(r.ID)).Name != "" {
				t.Fatalf("%v, %v", r, err)
			}
		}
		if took := time.Since(begin); took >= 2*levelTimeout {
			t.Errorf("the grants took %v", took)
		}
	})
}
