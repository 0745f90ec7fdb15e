package embed_test

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/coordd/coordd/embed"
)

// This program has no client port. After a disaster, its operator runs it with -plan, and then restarts all members
// with -rebuild and the order in that plan.
func ExamplePlanRebuild() {
	plan := flag.Bool("plan", false, "print the plan of a rebuild, and exit")
	cfg := embed.NewConfig()
	flag.StringVar(&cfg.Rebuild, "rebuild", "", "the order in a plan")
	flag.StringVar(&cfg.Name, "name", "", "the name of this member")
	flag.Parse()
	cfg.Dir = "/var/lib/shop/store"
	cfg.SecretFile = "/etc/shop/secret"
	cfg.Join = []string{"10.0.0.1:2380", "10.0.0.2:2380", "10.0.0.3:2380"}
	cfg.Expect = 3
	cfg.Archive.URL = "/backup/shop"

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if *plan {
		p, err := embed.PlanRebuild(ctx, cfg, embed.RebuildOptions{})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(p)
		return
	}
	node, err := embed.Start(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	select {
	case <-ctx.Done():
	case <-node.Done():
	}
	if err := node.Close(); err != nil {
		log.Fatal(err)
	}
}
