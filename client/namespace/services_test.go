package namespace_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/keyspace"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/internal/test/must"
)

// Elections of a namespace are those below its prefix, and their keys work in other calls of the
// client.
func TestElections(t *testing.T) {
	both(t, "app/", func(t *testing.T, ctx context.Context, in, all *client.Client) {
		elections, name := services.NewElectionClient(in.Conn()), []byte("e")
		outside := services.NewElectionClient(all.Conn())
		_, err := outside.Campaign(ctx, &electionpb.CampaignRequest{Name: name, Value: []byte("out")})
		must.OK(t, err)

		won, err := elections.Campaign(ctx, &electionpb.CampaignRequest{Name: name, Value: []byte("1")})
		must.OK(t, err)
		key := fmt.Sprintf("e/%x", won.Leader.Lease)
		want(t, "campaign", string(won.Leader.Name)+" "+string(won.Leader.Key), "e "+key)
		want(t, "stored", keys(t, ctx, all, "app/", client.WithPrefix()), "app/"+key+"=1")
		want(t, "read", keys(t, ctx, in, string(won.Leader.Key)), key+"=1")

		observed, err := elections.Observe(ctx, &electionpb.LeaderRequest{Name: name})
		must.OK(t, err)
		changes, err := services.NewElectionsClient(in.Conn()).Observe(ctx, &coorddpb.ObserveRequest{Name: name})
		must.OK(t, err)
		for _, value := range []string{"1", "2"} {
			if value != "1" {
				_, err = elections.Proclaim(ctx, &electionpb.ProclaimRequest{Leader: won.Leader, Value: []byte(value)})
				must.OK(t, err)
			}
			leader, err := elections.Leader(ctx, &electionpb.LeaderRequest{Name: name})
			must.OK(t, err)
			want(t, "leader", string(leader.Kv.Key)+"="+string(leader.Kv.Value), key+"="+value)
			next, err := observed.Recv()
			must.OK(t, err)
			want(t, "observed", string(next.Kv.Key)+"="+string(next.Kv.Value), key+"="+value)
			change, err := changes.Recv()
			must.OK(t, err)
			want(t, "change", string(change.Leader.Key)+"="+string(change.Leader.Value), key+"="+value)
		}
		_, err = elections.Resign(ctx, &electionpb.ResignRequest{Leader: won.Leader})
		must.OK(t, err)
		want(t, "after resigning", keys(t, ctx, all, "app/", client.WithPrefix()), "")
		if _, err := outside.Leader(ctx, &electionpb.LeaderRequest{Name: name}); err != nil {
			t.Errorf("the election outside: %v", err)
		}
	})
}

// Locks of a namespace are those below its prefix, whichever service is used.
func TestLocks(t *testing.T) {
	both(t, "app/", func(t *testing.T, ctx context.Context, in, all *client.Client) {
		locks, name := services.NewLocksClient(in.Conn()), []byte("l")
		held, err := services.NewLockClient(in.Conn()).Lock(ctx, &lockpb.LockRequest{Name: name})
		must.OK(t, err)
		key := string(held.Key)
		want(t, "stored", keys(t, ctx, all, "", client.WithPrefix()), "app/"+key+"=")

		waiting, err := locks.Hold(ctx, &coorddpb.HoldRequest{Name: name})
		must.OK(t, err)
		second, err := waiting.Recv()
		must.OK(t, err)
		followed, err := locks.Hold(ctx, &coorddpb.HoldRequest{Key: held.Key})
		must.OK(t, err)
		first, err := followed.Recv()
		must.OK(t, err)
		want(t, "states", fmt.Sprintf("%s %s, %s", first.Key, first.State, second.State), key+" HOLD_HELD, HOLD_WAITING")

		list, err := locks.List(ctx, &coorddpb.ListLocksRequest{Name: name})
		must.OK(t, err)
		if len(list.Holders) != 1 || len(list.Waiters) != 1 {
			t.Fatalf("list: %v", list)
		}
		want(t, "list", fmt.Sprintf("%s %s", list.Holders[0].Key, list.Waiters[0].Key), fmt.Sprintf("%s %s", key, second.Key))
		want(t, "waiter", keys(t, ctx, all, "app/"+string(second.Key)), "app/"+string(second.Key)+"=")
		_, err = services.NewLockClient(in.Conn()).Unlock(ctx, &lockpb.UnlockRequest{Key: held.Key})
		must.OK(t, err)
		next, err := waiting.Recv()
		must.OK(t, err)
		want(t, "next holder", next.State.String(), "HOLD_HELD")
	})
}

// A session on an existing lease makes its requests for a semaphore conditional on a key.
func TestSemaphoreOnExistingLease(t *testing.T) {
	both(t, "app/", func(t *testing.T, ctx context.Context, in, _ *client.Client) {
		lease, err := in.Grant(ctx, 60)
		must.OK(t, err)
		s, err := concurrency.NewSession(ctx, in, concurrency.WithLease(client.LeaseID(lease.ID)))
		must.OK(t, err)
		must.OK(t, concurrency.NewSemaphore(s, "printers", 2).Lock(ctx))
	})
}

// Nested namespaces announce their prefixes in the order in which keys have them.
func TestAnnounced(t *testing.T) {
	both(t, "app/", func(t *testing.T, ctx context.Context, in, _ *client.Client) {
		nested, err := client.NewFromConn(namespace.Conn(in.Conn(), "\xff/"))
		must.OK(t, err)
		defer nested.Close()
		view, err := keyspace.Of(ctx, nested)
		must.OK(t, err)
		if !view.Known || view.Origin == "" || view.Namespace != "app/\xff/" {
			t.Errorf("view: %+v", view)
		}
	})
}
