// Command proxy measures the CPU time that jobs through the gRPC proxy cost the proxy and its member, beside etcd's
// proxy before etcd. It needs Linux.
//
// Each measurement (trial.go) gets a new member without fsync and a new proxy. Both systems get the same calls of
// etcd's Go client (rows.go), and take turns, so that other load on the machine affects both.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/coordd/coordd/tests/bench/internal/host"
)

type options struct {
	rounds  int
	percent int
	only    string
	program string
}

func main() {
	var o options
	flag.IntVar(&o.rounds, "rounds", 3, "number of measurements of each row")
	flag.IntVar(&o.percent, "percent", 100, "size of the jobs, in percent of the usual one")
	flag.StringVar(&o.only, "only", "", "regular expression for the names of the rows")
	flag.StringVar(&o.program, "program", "", "path of coordd (default: this checkout)")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Stdout, o)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

// run measures the rows, and prints a line of the table after each.
func run(ctx context.Context, out io.Writer, o options) (err error) {
	only, err := regexp.Compile(o.only)
	if err != nil {
		return err
	}
	if o.rounds < 1 || o.percent < 1 {
		return errors.New("-rounds and -percent must be at least 1")
	}
	etcd, version, err := host.Etcd(ctx)
	if err != nil {
		return fmt.Errorf("cannot run etcd: %w", err)
	}
	dir, err := os.MkdirTemp("", "coordd-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if o.program == "" {
		o.program = filepath.Join(dir, "coordd")
		if _, err := host.Build(ctx, os.Stderr, "coordd", o.program); err != nil {
			return err
		}
	}
	fmt.Fprintln(out, "| job | N | proxy, ms | etcd's proxy, ms | ratio | member, ms | etcd, ms | ratio |")
	fmt.Fprintln(out, "|---|--:|--:|--:|--:|--:|--:|--:|")
	for _, r := range rows {
		if !only.MatchString(r.name) {
			continue
		}
		n := max(r.size*o.percent/100, 1)
		var proxies, members [2][]time.Duration
		for range o.rounds {
			for i, program := range []string{o.program, etcd} {
				c, err := measure(ctx, program, filepath.Join(dir, "data"), r, n)
				if err != nil {
					return fmt.Errorf("%s, with %s: %w", r.name, program, err)
				}
				proxies[i] = append(proxies[i], c.proxy)
				members[i] = append(members[i], c.member)
			}
		}
		fmt.Fprintf(out, "| %s | %d | %s | %s |\n", r.name, n, cells(proxies), cells(members))
	}
	fmt.Fprintf(out, "\nThe CPU times are the medians of %d rounds, beside %s, on %s.\n", o.rounds, version, host.Hardware())
	return nil
}

// cells returns the median times of coordd and etcd, and their ratio.
func cells(times [2][]time.Duration) string {
	median := func(all []time.Duration) float64 {
		slices.Sort(all)
		return all[len(all)/2].Seconds() * 1000
	}
	ours, theirs := median(times[0]), median(times[1])
	return fmt.Sprintf("%.0f | %.0f | %.2f", ours, theirs, ours/theirs)
}
