package checks_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/coordd/coordd/checks"
	"github.com/coordd/coordd/embed"
)

// Add the findings of coordd doctor to the metrics of a program.
func ExampleMetrics() {
	dir, err := os.MkdirTemp("", "store")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	registry := prometheus.NewRegistry()

	cfg := embed.NewConfig()
	cfg.Dir = dir
	cfg.AutoCompactionRetention = "1h"
	cfg.Registerer = registry
	cfg.Checks = checks.Metrics
	node, err := embed.Start(context.Background(), cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	if err := node.WaitReady(context.Background()); err != nil {
		log.Fatal(err)
	}

	// The first scrape starts an evaluation, and later scrapes return its findings as coordd_findings.
	metrics, err := registry.Gather()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("scraped:", len(metrics) > 0)
	// Output: scraped: true
}
