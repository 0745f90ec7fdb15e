package manual

// This file has the Go code of docs/go.md and docs/embedding.md.

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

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
	ctx, cancel := context.WithTimeout(context.Background(), patience)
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

func Example_withLock() {
	withNode(func(ctx context.Context, _ *embed.Node, c *client.Client) error {
		err := concurrency.WithLock(ctx, c, "jobs/nightly", func(ctx context.Context) error {
			// Holds is false if the lock is lost. Other resources need concurrency.Token(ctx).
			r, err := c.Txn(ctx).If(concurrency.Holds(ctx)).Then(client.OpPut("report", "done")).Commit()
			if err != nil {
				return err
			}
			fmt.Println("written under the lock:", r.Succeeded)
			return nil
		})
		return err
	})
	// Output: written under the lock: true
}

func Example_lead() {
	withNode(func(ctx context.Context, _ *embed.Node, c *client.Client) error {
		schedule := func(ctx context.Context) error { // the leader observes itself
			ctx, stop := context.WithCancelCause(ctx)
			use := func(address string) { stop(errors.New("the leader is " + address)) }
			defer stop(nil)
			for l, err := range concurrency.Observe(ctx, c, "scheduler").All() {
				if err != nil {
					return err
				}
				if l.Change != concurrency.Vacant {
					use(l.Leader.Value)
				}
			}
			return nil
		}
		err := concurrency.Lead(ctx, c, "scheduler", "10.0.1.1:8080", func(ctx context.Context) error {
			return schedule(ctx) // must return when ctx ends
		}, concurrency.WithReport(func(err error) { log.Print(err) }))
		return err
	})
	// Output: the leader is 10.0.1.1:8080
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
