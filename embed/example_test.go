package embed_test

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"time"

	"github.com/coordd/coordd/embed"
)

// This example runs a store in a program, without sockets.
func Example() {
	dir, err := os.MkdirTemp("", "store")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ctx := context.Background()

	cfg := embed.NewConfig()
	cfg.Dir, cfg.AutoCompactionRetention = dir, "1h" // or old versions fill the quota
	node, err := embed.Start(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	c := node.Client()
	if _, err := c.Put(ctx, "greeting", "hello"); err != nil {
		log.Fatal(err)
	}
	r, err := c.Get(ctx, "greeting")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", r.Kvs[0].Value)
	// Output: hello
}

// This example runs a member until ctx ends. If its disk gets full, the member continues when there is space.
func ExampleAwaitSpace() {
	run := func(ctx context.Context, cfg *embed.Config) error {
		for {
			node, err := embed.Start(ctx, cfg)
			if err != nil {
				return err
			}
			select {
			case <-ctx.Done():
				return node.Close()
			case <-node.Done():
			}
			if err := node.Err(); !embed.IsDiskFull(err) {
				return err
			}
			if err := embed.AwaitSpace(ctx, cfg, node.Err()); err != nil {
				return err // ctx has ended
			}
		}
	}

	dir, err := os.MkdirTemp("", "store")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	cfg := embed.NewConfig()
	cfg.Dir, cfg.AutoCompactionRetention = dir, "1h"
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	fmt.Println(run(ctx, cfg))
	// Output: <nil>
}

// This example runs a cluster of three members in a program, as a test would. They are connected in memory.
func ExampleNetwork() {
	ctx := context.Background()
	network := embed.NewNetwork()
	var nodes []*embed.Node
	for _, name := range []string{"a", "b", "c"} {
		dir, err := os.MkdirTemp("", name)
		if err != nil {
			log.Fatal(err)
		}
		defer os.RemoveAll(dir)
		ln, err := network.Listen(name + ":2380")
		if err != nil {
			log.Fatal(err)
		}
		cfg := embed.NewConfig()
		cfg.Name, cfg.Dir, cfg.UnsafeNoFsync = name, dir, true
		cfg.AutoCompactionRetention = "1h"
		cfg.PeerListeners, cfg.PeerDialer = []net.Listener{ln}, network.Dial
		cfg.AdvertisePeerURLs = []string{"http://" + name + ":2380"}
		cfg.InitialCluster = "a=http://a:2380,b=http://b:2380,c=http://c:2380"
		node, err := embed.Start(ctx, cfg)
		if err != nil {
			log.Fatal(err)
		}
		defer node.Close()
		nodes = append(nodes, node)
	}
	members, err := nodes[0].Client().MemberList(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(len(members.Members), "members")
	// Output: 3 members
}
