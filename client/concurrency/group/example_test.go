package group_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/coordd/coordd/client/concurrency/group"
	"github.com/coordd/coordd/embed"
)

// Service discovery: an instance publishes its address, and a caller follows the list of live instances.
func ExampleGroup_Join() {
	dir, err := os.MkdirTemp("", "store")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	node, err := embed.Open(context.Background(), dir) // or connect to a cluster with client.New
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	servers := group.New[string](node.Client(), "servers", func(err error) { log.Print(err) })

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	left := make(chan error, 1)
	go func() { left <- servers.Join(ctx, "10.0.0.1:8080") }()

	for instances, err := range servers.Watch(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		if len(instances) > 0 {
			fmt.Println("found", instances[0].Record)
			break // a caller would keep following the list
		}
	}
	stop()
	if err := <-left; !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
	// Output: found 10.0.0.1:8080
}

// Spread three shards over the instances of a service. A single instance gets all of them.
func ExampleGroup_Serve() {
	dir, err := os.MkdirTemp("", "store")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	node, err := embed.Open(context.Background(), dir) // or connect to a cluster with client.New
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	workers := group.New[string](node.Client(), "workers", func(err error) { log.Print(err) })

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	started, left := make(chan int), make(chan error, 1)
	go func() {
		left <- workers.Serve(ctx, "10.0.0.1:8080", 3, func(ctx context.Context, shard int) error {
			select {
			case started <- shard:
			case <-ctx.Done():
			}
			<-ctx.Done() // work until the shard moves or is lost
			return nil
		})
	}()

	for running := map[int]bool{}; len(running) < 3; {
		select {
		case shard := <-started:
			running[shard] = true
		case err := <-left:
			log.Fatal(err)
		}
	}
	fmt.Println("all shards run")
	stop()
	if err := <-left; !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
	// Output: all shards run
}
