// Command cluster is a service whose three processes form a cluster, with their data in the current
// directory. A job runs on one of them at a time. Start each process in a terminal:
//
//	go run ./examples/cluster a
//	go run ./examples/cluster b
//	go run ./examples/cluster c
//
// Stop the process that runs the job, and another one continues it: at once after ^C, and about ten
// seconds after a crash.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/embed"
)

// members contains the address of each process for the others.
var members = map[string]string{
	"a": "http://127.0.0.1:7001",
	"b": "http://127.0.0.1:7002",
	"c": "http://127.0.0.1:7003",
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if len(os.Args) != 2 || members[os.Args[1]] == "" {
		log.Fatal("usage: cluster a|b|c")
	}
	if err := run(ctx, os.Args[1]); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

// run is one process of the service. It returns when ctx ends.
func run(ctx context.Context, name string) error {
	var all []string
	for name, url := range members {
		all = append(all, name+"="+url)
	}
	cfg := embed.NewConfig()
	cfg.Name, cfg.Dir = name, name+".etcd"
	cfg.ListenPeerURLs = []string{members[name]}
	cfg.InitialCluster = strings.Join(all, ",")
	cfg.AutoCompactionRetention = "1h" // otherwise old revisions fill the quota
	node, err := embed.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer node.Close()
	c := node.Client() // the service can use it for its own data, too
	return concurrency.Lead(ctx, c, "job", name, func(ctx context.Context) error { return job(ctx, c, name) })
}

// job writes a report each second until ctx ends.
func job(ctx context.Context, c *client.Client, name string) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		report := name + " at " + time.Now().Format(time.TimeOnly)
		// The condition is false if another process runs the job already, because this one was paused.
		r, err := c.Txn(ctx).If(concurrency.Holds(ctx)).Then(client.OpPut("report", report)).Commit()
		if err != nil {
			log.Print(err) // and try again, because this process may still be the leader
		} else if r.Succeeded {
			fmt.Println("report:", report)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}
