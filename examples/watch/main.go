// Command watch prints the configuration of a service: first all keys that begin with config/, and
// then each change. If changes that it has missed are compacted, it reads all keys again.
//
//	go run ./cmd/coordd cluster
//	go run ./examples/watch
//	go run ./cmd/coordd put config/color red
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	c, err := client.New([]string{"127.0.0.1:2379", "127.0.0.1:22379", "127.0.0.1:32379"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	err = follow(ctx, c, "config/", func(config map[string]string) { fmt.Println(config) })
	if ctx.Err() == nil {
		log.Fatal(err)
	}
}

// follow calls f with all keys below a prefix and their values, at first and after each change. It
// returns when ctx ends, or after an error that would come again.
func follow(ctx context.Context, c *client.Client, prefix string, f func(map[string]string)) error {
	for {
		now, err := c.Get(ctx, prefix, client.WithPrefix())
		if err != nil {
			return err
		}
		state := map[string]string{}
		for _, kv := range now.Kvs {
			state[string(kv.Key)] = string(kv.Value)
		}
		f(state)
		// The watch begins with the first change after the read.
		changes := c.Watch(ctx, prefix, client.WithPrefix(), client.WithRev(now.Header.Revision+1))
		for resp, err := range changes.All() {
			if errors.Is(err, errs.ErrCompacted) {
				break // changes were removed before this program received them, so it reads all keys again
			}
			if err != nil {
				return err
			}
			for _, e := range resp.Events {
				if e.Type == kvpb.Event_DELETE {
					delete(state, string(e.Kv.Key))
				} else {
					state[string(e.Kv.Key)] = string(e.Kv.Value)
				}
			}
			f(state)
		}
	}
}
