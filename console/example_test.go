package console_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"os"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/coordd/coordd/checks"
	"github.com/coordd/coordd/console"
	"github.com/coordd/coordd/embed"
)

// This example runs a member with the console, and with the log and the metrics of the program.
func ExampleHandler() {
	dir, err := os.MkdirTemp("", "store")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ctx, registry := context.Background(), prometheus.NewRegistry()
	const clientURL = "http://127.0.0.1:0" // any free port

	cfg := embed.NewConfig()
	cfg.Dir = dir
	cfg.AutoCompactionRetention = "1h"
	cfg.Logger = embed.FromSlog(slog.Default())
	cfg.Registerer = registry                  // a *prometheus.Registry
	cfg.ListenClientURLs = []string{clientURL} // such as "http://127.0.0.1:2379"
	cfg.ConsoleHandler = console.Handler
	cfg.Checks = checks.Metrics
	node, err := embed.Start(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	if err := node.WaitReady(ctx); err != nil {
		log.Fatal(err)
	}

	for _, path := range []string{"/console/", "/metrics"} {
		r, err := http.Get(node.ClientURLs()[0] + path)
		if err != nil {
			log.Fatal(err)
		}
		defer r.Body.Close()
		fmt.Println(path, r.Status)
	}
	metrics, err := registry.Gather()
	fmt.Println("registered:", err == nil && len(metrics) > 0)
	// Output:
	// /console/ 200 OK
	// /metrics 200 OK
	// registered: true
}
