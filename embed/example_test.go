package embed_test

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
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
	cfg.Dir = dir
	cfg.AutoCompactionRetention = "1h" // or old versions fill the quota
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
	run := func(ctx context.Context, cfg *embed.Config, serve func(context.Context, *client.Client)) error {
		for {
			node, err := embed.Start(ctx, cfg)
			if err != nil {
				return err
			}
			go serve(ctx, node.Client()) // the client is closed when the node ends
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
	cfg.Dir = dir
	cfg.AutoCompactionRetention = "1h"
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	err = run(ctx, cfg, func(ctx context.Context, c *client.Client) {
		if _, err := c.Put(ctx, "greeting", "hello"); err != nil {
			log.Print(err)
			return
		}
		fmt.Println("written")
		stop() // a server would work until ctx ends
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: written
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
		cfg.Name = name
		cfg.Dir = dir
		cfg.UnsafeNoFsync = true
		cfg.AutoCompactionRetention = "1h"
		cfg.PeerListeners = []net.Listener{ln}
		cfg.PeerDialer = network.Dial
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

// This example opens a store twice, and finds the data of the first run.
func ExampleOpen() {
	dir, err := os.MkdirTemp("", "store")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ctx := context.Background()

	for _, value := range []string{"first", "second"} {
		node, err := embed.Open(ctx, dir)
		if err != nil {
			log.Fatal(err)
		}
		r, err := node.Client().Put(ctx, "run", value, client.WithPrevKV())
		if err != nil {
			log.Fatal(err)
		}
		if r.PrevKv != nil {
			fmt.Printf("%s replaces %s\n", value, r.PrevKv.Value)
		}
		if err := node.Close(); err != nil {
			log.Fatal(err)
		}
	}
	// Output: second replaces first
}

// This example starts a member that also serves clients over TCP, on a port that the system chooses.
func ExampleStart() {
	dir, err := os.MkdirTemp("", "store")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ctx := context.Background()

	cfg := embed.NewConfig()
	cfg.Dir = dir
	cfg.AutoCompactionRetention = "1h"
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	node, err := embed.Start(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	if err := node.WaitReady(ctx); err != nil {
		log.Fatal(err)
	}

	c, err := client.New(node.ClientURLs())
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	members, err := c.MemberList(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(len(members.Members), "member")
	// Output: 1 member
}

// This example reads the settings as the command coordd does. A program passes os.Args[1:] and os.Environ().
func ExampleLoad() {
	loaded, err := embed.Load([]string{"--name", "m1"}, []string{"ETCD_AUTO_COMPACTION_RETENTION=1h"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(loaded.Config.Name, loaded.Config.AutoCompactionRetention)
	// Output: m1 1h
}

// This example connects a generated gRPC client to a node, without a socket.
func ExampleNode_Dialer() {
	dir, err := os.MkdirTemp("", "store")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ctx := context.Background()
	node, err := embed.Open(ctx, dir)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	conn, err := grpc.NewClient("passthrough:///node",
		grpc.WithContextDialer(node.Dialer()), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
	r, err := services.NewKVClient(conn).Range(ctx, &rpcpb.RangeRequest{Key: []byte("greeting")})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(r.Count, "keys")
	// Output: 0 keys
}
