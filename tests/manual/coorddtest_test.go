package manual

// This file has the test of docs/embedding.md, and uses its package with etcd's client.

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	etcdlock "go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/embed/coorddtest"
)

func TestPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coorddtest.Start(t, 3)
		session, err := concurrency.NewSession(t.Context(), cluster.Node(0).Client())
		if err != nil {
			t.Fatal(err)
		}
		cluster.Isolate(0)
		time.Sleep(session.TTL())
		if session.Err() == nil {
			t.Error("the isolated process still trusts its session")
		}
	})
}

func TestEtcdClientInTestCluster(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T) {
		cluster := coorddtest.Start(t, 3)
		cluster.Stop(0)
		cluster.Leader() // etcd's client does not repeat a write that meets an election
		etcd, err := clientv3.New(clientv3.Config{
			Endpoints:   cluster.Endpoints(),
			DialOptions: []grpc.DialOption{grpc.WithContextDialer(cluster.Dial)},
			Logger:      zap.NewNop(),
		})
		if err != nil {
			t.Fatal(err)
		}
		defer etcd.Close()
		session, err := etcdlock.NewSession(etcd)
		if err != nil {
			t.Fatal(err)
		}
		if err := etcdlock.NewMutex(session, "job").Lock(t.Context()); err != nil {
			t.Fatal(err)
		}
		cluster.Expire("job")
		if r, err := etcd.TimeToLive(t.Context(), session.Lease()); err != nil || r.TTL != -1 {
			t.Errorf("the lease has not ended: %v, %v", r, err)
		}
	}
	t.Run("real", test)
	t.Run("virtual", func(t *testing.T) { synctest.Test(t, test) })
}

// AutoSyncInterval calls Sync, which must leave endpoints that work in memory.
func TestEtcdClientSyncsInMemory(t *testing.T) {
	cluster := coorddtest.Start(t, 3)
	for endpoint, dialer := range map[string]grpc.DialOption{
		"node":                 grpc.WithContextDialer(cluster.Node(0).Dialer()),
		cluster.Endpoints()[0]: grpc.WithContextDialer(cluster.Dial),
	} {
		etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, DialOptions: []grpc.DialOption{dialer}})
		if err != nil {
			t.Fatal(err)
		}
		defer etcd.Close()
		if err := etcd.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := slices.Sorted(slices.Values(etcd.Endpoints())); !slices.Equal(got, cluster.Endpoints()) {
			t.Fatalf("the endpoints are %q", got)
		}
		if _, err := etcd.Put(t.Context(), "k", "v"); err != nil {
			t.Error(err)
		}
	}
	list, err := cluster.Node(0).Client().MemberList(t.Context())
	if err != nil || len(list.Members[0].ClientURLs) > 0 {
		t.Errorf("other clients get %v, %v", list, err)
	}
}
