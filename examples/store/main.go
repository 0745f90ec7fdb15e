// Command store is a program with a store of its own, in the folder that its argument names. The
// store needs no other process and no port.
//
//	go run ./examples/store data
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: store folder")
	}
	if err := run(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, dir string) error {
	cfg := embed.NewConfig()
	cfg.Dir = dir
	cfg.AutoCompactionRetention = "1h" // or old versions fill the quota
	node, err := embed.Start(ctx, cfg)
	if err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- work(ctx, node.Client()) }()
	select {
	case err = <-ended:
	case <-node.Done(): // the member has ended by itself, and Close returns why
	}
	return errors.Join(node.Close(), err)
}

// work is the program. Its client calls the member directly, without a socket.
func work(ctx context.Context, c *client.Client) error {
	if _, err := c.Put(ctx, "greeting", "hello"); err != nil {
		return err
	}
	r, err := c.Get(ctx, "greeting")
	if err != nil {
		return err
	}
	fmt.Printf("%s\n", r.Kvs[0].Value)
	return nil
}
