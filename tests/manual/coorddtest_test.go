package manual

// This file has the test of docs/embedding.md, and uses its package with etcd's client.

import (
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
