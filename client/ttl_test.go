package client_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestPutWithTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, n := t.Context(), testnode.Start(t)
		c := n.Client()
		put := func(key string, opts ...client.PutOption) {
			t.Helper()
			_, err := c.Put(ctx, key, "v", opts...)
			must.OK(t, err)
		}
		live := c.Watch(ctx, "", client.WithPrefix(), client.WithRev(1), client.WithoutPuts(), client.WithPrevKV())
		for _, key := range []string{"deleted", "expires", "kept", "revoked"} {
			put(key, client.WithTTL(time.Second))
			put(key, client.WithTTL(2500*time.Millisecond))
		}
		put("kept")
		_, err := c.Txn(ctx).If(client.KeyMissing("later")).Then(client.OpPut("later", "v", client.WithTTL(5*time.Second))).Commit()
		must.OK(t, err)
		_, err = c.Delete(ctx, "deleted")
		must.OK(t, err)
		r, err := c.Get(ctx, "revoked")
		must.OK(t, err)
		_, err = c.Revoke(ctx, client.LeaseID(r.Kvs[0].Lease))
		must.OK(t, err)
		if leases, err := c.Leases(ctx); err != nil || len(leases.Leases) != 2 {
			t.Errorf("two keys have a TTL, but the leases are %v, %v", leases, err)
		}

		begin := time.Now()
		want := []string{"deleted false 0s", "revoked false 0s", "expires true 3s", "later true 5s"}
		var got []string
		for len(got) < len(want) {
			r, err := live.Next(ctx)
			must.OK(t, err)
			for _, e := range r.Events {
				got = append(got, fmt.Sprint(string(e.PrevKv.Key), " ", e.Expired, " ", (time.Since(begin)+100*time.Millisecond).Truncate(time.Second)))
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("deletions %q, want %q", got, want)
		}

		// A client of etcd does not ask for the mark.
		stream, err := services.NewWatchClient(n.Conn()).Watch(ctx)
		must.OK(t, err)
		create := &rpcpb.WatchCreateRequest{Key: []byte("expires"), StartRevision: 1, Filters: []rpcpb.WatchCreateRequest_FilterType{rpcpb.WatchCreateRequest_NOPUT}}
		must.OK(t, stream.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: create}}))
		for {
			r, err := stream.Recv()
			if must.OK(t, err); len(r.Events) > 0 {
				if r.Events[0].Expired {
					t.Errorf("event %v", r.Events[0])
				}
				break
			}
		}

		wrong := client.OpPut("kept", "v", client.WithLease(7), client.WithIgnoreLease())
		if _, err := c.Txn(ctx).Then(client.OpPut("k", "v", client.WithTTL(time.Second)), wrong).Commit(); !errors.Is(err, errs.ErrLeaseProvided) {
			t.Errorf("a TTL beside an incorrect put: %v", err)
		}
		for i, opts := range [][]client.PutOption{
			{client.WithTTL(0)}, {client.WithTTL(-time.Second)},
			{client.WithTTL(time.Second), client.WithLease(7)}, {client.WithIgnoreLease(), client.WithTTL(time.Second)},
			{client.WithIgnoreLease(), client.WithLease(7), client.WithTTL(time.Second)},
		} {
			if _, err := c.Put(ctx, "kept", "v", opts...); !errors.Is(err, errs.ErrPutTTLInvalid) {
				t.Errorf("options %d: %v", i, err)
			}
		}
	})
}

func TestHoldersHaveNames(t *testing.T) {
	ctx, c := testnode.Context(t), testnode.Start(t).Client()
	testnode.AwaitLeaseLevel(t, c)
	for _, opts := range [][]concurrency.SessionOption{nil, {concurrency.WithName("ann")}} {
		s, err := concurrency.NewSession(ctx, c, append(opts, concurrency.WithTTL(time.Hour))...)
		must.OK(t, err)
		defer s.Orphan()
		must.OK(t, concurrency.NewSemaphore(s, "jobs", 2).Lock(ctx))
	}
	r, err := c.ListLocks(ctx, "jobs", 0)
	must.OK(t, err)
	host, _ := os.Hostname()
	if h := r.Holders; len(h) != 2 || !strings.HasPrefix(h[0].Name, host) || !strings.HasSuffix(h[0].Name, fmt.Sprintf("[%d]", os.Getpid())) || h[1].Name != "ann" {
		t.Errorf("holders %v", h)
	}
}
