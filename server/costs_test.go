package server

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply/outcome"
	"github.com/coordd/coordd/internal/test/must"
)

const largeValue = 100_000

func largePut(key string) *rpcpb.PutRequest { return putRequest(key, strings.Repeat("v", largeValue)) }

func txnOfPuts(puts ...*rpcpb.PutRequest) *rpcpb.TxnRequest {
	r := new(rpcpb.TxnRequest)
	for _, p := range puts {
		r.Success = append(r.Success, &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestPut{RequestPut: p}})
	}
	return r
}

func limitBytes(t *testing.T, n *Node, bytes int64) {
	t.Helper()
	_, err := n.SetQuota(t.Context(), &coorddpb.SetQuotaRequest{Prefix: []byte("t/"), MaxBytes: bytes})
	must.OK(t, err)
}

// identities returns the contexts of a write with an idempotency key, and of one with an id.
func identities(t *testing.T, n *Node, slot uint64) (key, id context.Context) {
	offer := n.BeginWrites()
	return outcome.NewContext(t.Context(), outcome.ID{Key: fmt.Sprint(slot)}),
		outcome.NewContext(t.Context(), outcome.ID{Write: &coorddpb.WriteID{Slot: slot, Sequence: 1, Origin: offer.Origin, Since: offer.Index}})
}

func wantPut(ctx context.Context, t *testing.T, n *Node, r *rpcpb.PutRequest, want error) {
	t.Helper()
	if _, err := n.Put(ctx, r); !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}

func TestRefusedValuesAreNotReplicated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1).run()
		n := c.nodes[0]
		c.raised(n)
		limitBytes(t, n, 1000)
		key, id := identities(t, n, 1)
		for _, ctx := range []context.Context{t.Context(), key, id} {
			wantPut(ctx, t, n, largePut("t/k"), errs.ErrPrefixQuota)
		}
		create := txnOfPuts(largePut("t/k"))
		create.Compare = []*rpcpb.Compare{{Key: []byte("t/k")}}
		if _, err := n.Txn(t.Context(), create); !errors.Is(err, errs.ErrPrefixQuota) {
			t.Error(err)
		}
		if size := n.data.AppliedBytes(); size > largeValue {
			t.Errorf("the entries have %d bytes", size)
		}

		put(t, n, "t/k", "v")
		if r, err := n.Txn(t.Context(), create); err != nil || r.Succeeded {
			t.Errorf("the branch without a put: %v, %v", r, err)
		}
		leased := largePut("t/k")
		leased.Lease = 1
		wantPut(t.Context(), t, n, leased, errs.ErrLeaseNotFound)

		must.OK(t, raiseNoSpace(t.Context(), n, 42))
		before := n.data.AppliedBytes()
		if wantPut(t.Context(), t, n, largePut("k"), errs.ErrNoSpace); n.data.AppliedBytes()-before > largeValue {
			t.Error("a put was replicated during the alarm of another member")
		}
	})
}

// The members apply entries with random delays.
func TestEarlyRefusalsAndRepeatedWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		for i := range uint64(12) {
			a, b, r := c.nodes[i%3], c.nodes[(i+1)%3], largePut("t/k")
			c.raised(a)
			key, refused := identities(t, a, 2*i)
			_, applied := identities(t, a, 2*i+1)
			limitBytes(t, b, 1)
			wantPut(key, t, b, r, errs.ErrPrefixQuota)
			wantPut(refused, t, b, r, errs.ErrPrefixQuota)

			limitBytes(t, a, -1)
			wantPut(key, t, b, r, nil)
			wantPut(applied, t, b, r, nil)
			wantPut(refused, t, a, r, errs.ErrPrefixQuota) // an attempt that was delayed

			limitBytes(t, a, 1)
			wantPut(key, t, a, r, nil)
			wantPut(applied, t, a, r, nil)
		}
	})
}

// checkKeptValuesAreRefused writes large values, and checks that a transaction cannot store them again.
func checkKeptValuesAreRefused(t *testing.T, n *Node, values int, cause string) {
	t.Helper()
	var keep []*rpcpb.PutRequest
	for i := range values {
		r := largePut(fmt.Sprint(i))
		wantPut(t.Context(), t, n, r, nil)
		keep = append(keep, &rpcpb.PutRequest{Key: r.Key, IgnoreValue: true})
	}
	must.OK(t, n.applier.Flush(t.Context()))
	if _, err := n.Txn(t.Context(), txnOfPuts(keep...)); err == nil || !strings.Contains(err.Error(), cause) {
		t.Errorf("got %v, want an error with %q", err, cause)
	}
	wantPut(t.Context(), t, n, keep[0], nil) // there is no alarm
}

func TestLimitsOfKeptValues(t *testing.T) {
	t.Parallel()
	for cause, cfg := range map[string]Config{"--quota-backend-bytes": {QuotaBytes: 90 * largeValue}, "--max-txn-keys": {MaxTxnKeys: 1000}} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1)
			c.cfgs[0].QuotaBytes, c.cfgs[0].MaxTxnKeys = cfg.QuotaBytes, cfg.MaxTxnKeys
			checkKeptValuesAreRefused(t, c.run().nodes[0], 50, cause)
		})
	}
}
