package offsite_test

import (
	"context"
	"log"
	"os"
	"os/signal"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/embed/offsite"
)

// Run a member that keeps its archive in a bucket. docs/backup.md#buckets describes where the credentials come from.
func ExampleDriver() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	cfg := embed.NewConfig()
	cfg.Dir = "data"
	cfg.AutoCompactionRetention = "1h"
	cfg.Archive.URL, cfg.Archive.Driver = "s3://BUCKET/PREFIX", offsite.Driver()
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
