package integration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/server"
	"github.com/coordd/coordd/server/rpc"
)

// hangingCluster starts three members in this process. The first one calls pass before it writes to a disk.
func hangingCluster(t *testing.T, pass func(disk string)) (nodes []*server.Node, endpoints []string) {
	listen := func() net.Listener {
		ln, err := net.Listen("tcp", testport.Address(t))
		if err != nil {
			t.Fatal(err)
		}
		return ln
	}
	peers := []net.Listener{listen(), listen(), listen()}
	initial := fmt.Sprintf("m0=http://%s,m1=http://%s,m2=http://%s", peers[0].Addr(), peers[1].Addr(), peers[2].Addr())
	for i, p := range peers {
		cfg := server.Config{
			Name: fmt.Sprint("m", i), DataDir: t.TempDir(), InitialCluster: initial, NewCluster: true, PreVote: true, InitialTickAdvance: true,
			PeerURLs: []string{"http://" + p.Addr().String()}, PeerListeners: []net.Listener{p},
		}
		if i == 0 {
			plan := &simfs.Plan{}
			plan.Add(simfs.Fault{Op: simfs.OpSync, Hook: func(simfs.Op, string) { pass("WAL") }})
			cfg.FS = simfs.WithFaults(vfs.OS(), plan)
			cfg.CommitBy = func(write func() error) error { pass("data file"); return write() }
		}
		n, err := server.Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		s, err := rpc.New(rpc.Config{Node: n, Leases: n.Leases(), Hub: n.Hub(), Credentials: n.Access()})
		if err != nil {
			t.Fatal(err)
		}
		g, ln := s.NewServer(), listen()
		go func() { _ = g.Serve(ln) }() // ends with Stop
		t.Cleanup(func() {
			if err := n.Close(); err != nil {
				t.Error(err)
			}
			g.Stop()
			s.Close()
		})
		nodes, endpoints = append(nodes, n), append(endpoints, ln.Addr().String())
	}
	for _, n := range nodes {
		<-n.Ready()
		// The apply loop waits for the data file when it raises the format level, so no disk may hang before.
		for n.FormatLevel() < member.MaxLevel {
			<-time.After(10 * time.Millisecond)
		}
		if _, err := n.Put(t.Context(), &rpcpb.PutRequest{Key: []byte("first")}); err != nil {
			t.Fatal(err)
		}
	}
	return nodes, endpoints
}

// etcd's client with all endpoints loses no put, and repeats none, at a member that hangs or repairs itself. coordd's
// client learns the reason.
func TestClientsGoElsewhere(t *testing.T) {
	for reason, disk := range map[string]string{"the WAL": "WAL", "the data file": "data file", "being replaced": ""} {
		t.Run(reason, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var hangs atomic.Bool
			nodes, endpoints := hangingCluster(t, func(d string) {
				if hangs.Load() && d == cmp.Or(disk, "data file") { // which keeps a repair from ending
					<-ctx.Done()
				}
			})
			theirs, err1 := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
			once := client.DefaultRetryPolicy()
			once.MaxAttempts = 1
			ours, err2 := client.New(endpoints[:1], client.WithRetry(once))
			if err := errors.Join(err1, err2); err != nil {
				t.Fatal(err)
			}
			defer theirs.Close()
			defer ours.Close()
			hangs.Store(true)
			cause := &requestpb.InternalRaftRequest{Put: &rpcpb.PutRequest{Key: []byte("other")}}
			if disk == "" {
				cause = &requestpb.InternalRaftRequest{Divergence: &requestpb.DivergenceRequest{Member: nodes[0].ID(), Until: 1}}
			}
			for nodes[0].Health().Absent() == "" {
				if _, err := nodes[1].ChangeUsers(auth.AsMember(ctx), cause); ctx.Err() != nil { // proposes any request
					t.Fatalf("the member still serves: %v", err)
				}
				<-time.After(20 * time.Millisecond)
			}
			before := nodes[0].Health().Absent()
			_, err := ours.Put(ctx, "k", "v")
			if err == nil || !strings.Contains(err.Error(), errs.NotReady) || !strings.Contains(before, reason) {
				t.Errorf("coordd's client gets %v from a member with the reason %q", err, before)
			}
			const puts = 60
			for range puts {
				if _, err := theirs.Put(ctx, "k", "v"); err != nil {
					t.Fatal(err)
				}
			}
			if r, err := theirs.Get(ctx, "k"); err != nil || r.Kvs[0].Version != puts {
				t.Errorf("after %d puts: %v, %v", puts, r, err)
			}
		})
	}
}
