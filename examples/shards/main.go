// Command shards is a service for three machines, with a secure cluster inside. It has a validated
// configuration, 16 fenced shards, and a job each minute.
//
//	coordd secret new secret  # once; copy the file to each machine
//	shards secret 10.0.0.1:2380 10.0.0.2:2380 10.0.0.3:2380  # on each machine
//	coordd put config '{"Step": 10}' --secret-file secret
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/group"
	"github.com/coordd/coordd/client/typed"
	"github.com/coordd/coordd/embed"
)

type settings struct{ Step int64 }

func (s settings) check() error {
	if s.Step < 1 {
		return errors.New("the step must be at least 1")
	}
	return nil
}

func warn(err error) { log.Print(err) }

func main() {
	if len(os.Args) != 5 {
		log.Fatal("usage: shards secret-file host1:port host2:port host3:port")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cfg := embed.NewConfig()
	cfg.Dir = "shards.etcd"
	cfg.AutoCompactionRetention = "1h" // or old versions fill the quota
	cfg.SecretFile = os.Args[1]
	cfg.Join = os.Args[2:]
	cfg.Expect = 3
	cfg.ListenClientURLs = []string{"https://127.0.0.1:2379"} // for the commands
	node, err := embed.Start(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	warn(serve(ctx, node.Client()))
	if err := node.Close(); err != nil {
		log.Fatal(err)
	}
}

// serve runs until ctx or the member ends.
func serve(ctx context.Context, c *client.Client) error {
	config := typed.NewValue(c, "config", settings{Step: 1}).
		WithDefaults().WithValidation(settings.check).WithUnknownKept(warn).WithStrictUTF8().Follow(ctx, warn)
	totals := typed.NewMap[int64](c, "totals/")
	report := func(ctx context.Context) error {
		all, err := totals.All(ctx)
		log.Printf("totals: %v, error: %v", all, err)
		return err
	}
	timeout := concurrency.WithJobTimeout(30 * time.Second) // or a run that hangs would stop the job for ever
	go func() {
		warn(concurrency.Every(ctx, c, "report", time.Minute, report, timeout, concurrency.WithReport(warn)))
	}()
	count := func(ctx context.Context, shard int) error { // runs again a second after it returns
		s, err := config(ctx) // fails if this process has started with an invalid configuration
		if err != nil {
			return err
		}
		add := func(n *int64) error { *n += s.Step; return nil }
		// Holds refuses the write if this process was paused, and the shard has moved.
		_, err = totals.Update(ctx, strconv.Itoa(shard), add, concurrency.Holds(ctx))
		return err
	}
	host, _ := os.Hostname() // only for people who list the instances
	return group.New[string](c, "counters", warn).Serve(ctx, host, 16, count)
}
