package manual

// This file has Go code of docs/embedding.md, docs/recipes.md and docs/locks.md.

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/embed"
)

// withDir calls f with a temporary directory, and prints its error.
func withDir(f func(ctx context.Context, dir string) error) {
	dir, err := os.MkdirTemp("", "manual")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	if err := f(ctx, dir); err != nil {
		fmt.Println(err)
	}
}

// withNode calls f with a new member, and prints its error.
func withNode(f func(ctx context.Context, node *embed.Node, c *client.Client) error) {
	withDir(func(ctx context.Context, dir string) error {
		node, err := embed.Start(ctx, embed.NewTestConfig(dir))
		if err != nil {
			return err
		}
		defer node.Close()
		return f(ctx, node, node.Client())
	})
}

func Example_open() {
	withDir(func(ctx context.Context, dir string) error {
		node, err := embed.Open(ctx, dir)
		if err != nil {
			return err
		}
		defer node.Close()
		_, err = node.Client().Put(ctx, "greeting", "hello")
		if err != nil {
			return err
		}
		r, err := node.Client().Get(ctx, "greeting")
		fmt.Println(len(r.GetKvs()), "key,", len(node.ClientURLs()), "ports")
		return err
	})
	// Output: 1 key, 0 ports
}

func Example_resolver() {
	withEndpoints(func(ctx context.Context, endpoints []string, _ *client.Client) error {
		live := map[string]string{"the member": strings.TrimPrefix(endpoints[0], "http://")} // it is a gRPC server
		instances := manual.NewBuilderWithScheme("coordd")
		conn, err := grpc.NewClient("coordd:///web", grpc.WithResolvers(instances),
			grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return err
		}
		defer conn.Close()
		var state resolver.State
		for _, address := range live {
			state.Addresses = append(state.Addresses, resolver.Address{Addr: address})
		}
		instances.UpdateState(state)
		r, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{})
		fmt.Println(r.GetStatus())
		return err
	})
	// Output: SERVING
}

func Example_every() {
	withNode(func(ctx context.Context, _ *embed.Node, c *client.Client) error {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		cleanUp := func(context.Context) error { fmt.Println("cleaned up"); stop(); return nil }
		err := concurrency.Every(ctx, c, "jobs/cleanup", time.Hour, cleanUp,
			concurrency.WithJobTimeout(10*time.Minute),
			concurrency.WithReport(func(err error) { log.Print(err) }))
		fmt.Println(err)
		return nil
	})
	// Output:
	// cleaned up
	// context canceled
}

func Example_etcdClient() {
	withNode(func(ctx context.Context, node *embed.Node, c *client.Client) error {
		if _, err := c.Put(ctx, "greeting", "hello"); err != nil {
			return err
		}
		etcd, err := clientv3.New(clientv3.Config{
			Endpoints:   []string{"node"}, // any name
			DialOptions: []grpc.DialOption{grpc.WithContextDialer(node.Dialer())},
		})
		if err != nil {
			return err
		}
		defer etcd.Close()
		r, err := etcd.Get(ctx, "greeting")
		if err == nil {
			fmt.Printf("%s\n", r.Kvs[0].Value)
		}
		return err
	})
	// Output: hello
}
