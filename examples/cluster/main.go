// Command cluster is a service of three processes with one configuration, and a job that runs in one of them.
// Run it with the arguments a, b and c in three terminals. Stop the one that reports, and another one continues.
// Change the configuration with: coordd put --endpoints 127.0.0.1:7011 config '{"Step": 10}'
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/typed"
	"github.com/coordd/coordd/embed"
)

var peers = map[string]string{"a": "127.0.0.1:7001", "b": "127.0.0.1:7002", "c": "127.0.0.1:7003"}
var clients = map[string]string{"a": "127.0.0.1:7011", "b": "127.0.0.1:7012", "c": "127.0.0.1:7013"}

type settings struct{ Step int }

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if len(os.Args) != 2 || peers[os.Args[1]] == "" {
		log.Fatal("usage: cluster a|b|c")
	}
	if err := run(ctx, os.Args[1]); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, name string) error {
	cfg := embed.NewConfig()
	cfg.Name = name
	cfg.Dir = name + ".etcd"
	cfg.ListenPeerURLs = []string{"http://" + peers[name]}
	cfg.ListenClientURLs = []string{"http://" + clients[name]}
	// Keep both settings, to rejoin after losing the disk.
	cfg.Join = []string{peers["a"], peers["b"], peers["c"]}
	cfg.Expect = 3
	cfg.AutoCompactionRetention = "1h" // or old versions fill the quota
	node, err := embed.Start(ctx, cfg)
	if err != nil {
		return err
	}
	c := node.Client()
	config := typed.NewValue(c, "config", settings{Step: 1}).WithDefaults().WithUnknownKept(func(err error) { log.Print(err) })
	job := func(ctx context.Context) error { return count(ctx, config, typed.NewValue(c, "total", 0)) }
	go func() { // Lead fails while the store is full. The member must keep running, because a compaction needs a quorum.
		for ; ctx.Err() == nil; time.Sleep(time.Second) {
			log.Print("not leading: ", concurrency.Lead(ctx, c, "job", name, job))
		}
	}()
	select {
	case <-ctx.Done(): // a signal
	case <-node.Done(): // the member was removed, or its disk has failed
	}
	return node.Close() // waits for the job, and passes the leadership on
}

// count adds to the total each second, until ctx ends.
func count(ctx context.Context, config *typed.Value[settings], total *typed.Value[int]) error {
	for ctx.Err() == nil {
		s, err := config.Get(ctx)
		sum := 0
		if err == nil { // Holds refuses the write if this process was paused, and another one leads by now.
			sum, err = total.Update(ctx, func(n *int) error { *n += s.Step; return nil }, concurrency.Holds(ctx))
		}
		if err == nil {
			log.Printf("added %d, total %d", s.Step, sum)
		} else if ctx.Err() == nil {
			log.Print(err) // and try again
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
