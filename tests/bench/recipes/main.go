// Command recipes measures what one operation of each recipe and each mode of a lock costs, at a usual size and at ten
// times that size, beside etcd's recipes on etcd. It needs Linux.
//
// A row (rows.go) sets up a number of other parties, such as waiters or idle workers, and then repeats one operation.
// A kit has the recipes of one client. Each measurement gets a new server of one member without fsync. The costs are:
//
//   - entries: the growth of the Raft index
//   - calls: the unary calls and the messages on streams that all clients send, without those that renew leases
//   - CPU time: that of the server, including the kernel
//
// The test of this package runs the rows in virtual time, and checks the entries and calls.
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

	"github.com/coordd/coordd/tests/bench/internal/host"
)

type options struct {
	rounds  int
	only    string
	program string
	etcd    bool
}

func main() {
	var o options
	flag.IntVar(&o.rounds, "rounds", 3, "number of measurements of each row and size")
	flag.StringVar(&o.only, "only", "", "regular expression for the names of the rows")
	flag.StringVar(&o.program, "program", "", "server for coordd's recipes, such as etcd (default: this checkout)")
	flag.BoolVar(&o.etcd, "etcd", true, "also measure etcd's recipes on etcd, if that is installed")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Stdout, o)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

// system is a server, and the recipes that are measured with it.
type system struct {
	program string
	connect connector
}

// run measures the rows, and prints a line of the table after each.
func run(ctx context.Context, out io.Writer, o options) (err error) {
	only, err := regexp.Compile(o.only)
	if err != nil {
		return err
	}
	if o.rounds < 1 {
		return errors.New("-rounds must be at least 1")
	}
	dir, err := os.MkdirTemp("", "coordd-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	ours, theirs := system{o.program, connectCoordd}, system{connect: connectEtcd}
	if ours.program == "" {
		ours.program = filepath.Join(dir, "coordd")
		if _, err := host.Build(ctx, os.Stderr, "coordd", ours.program); err != nil {
			return err
		}
	}
	if o.etcd {
		if theirs.program, _, err = host.Etcd(ctx); err != nil {
			log.Print("leaving out etcd: ", err)
		}
	}
	fmt.Fprintln(out, "| operation | N | entries | calls | CPU, ms | etcd: entries | etcd: calls | etcd: CPU, ms |")
	fmt.Fprintln(out, "|---|--:|--:|--:|--:|--:|--:|--:|")
	for _, r := range rows {
		if !only.MatchString(r.name) {
			continue
		}
		left, right := "", "| |"
		if left, err = ours.cells(ctx, dir, r, o.rounds); err == nil && r.etcd && theirs.program != "" {
			right, err = theirs.cells(ctx, dir, r, o.rounds)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
		fmt.Fprintf(out, "| %s | %d | %s | %s |\n", r.name, r.size, left, right)
	}
	fmt.Fprintf(out, "\nEach cell has the medians of %d rounds at N and at 10 N, on %s.\n", o.rounds, host.Hardware())
	return nil
}

// cells measures a row at both sizes, and returns the cells of the table.
func (s system) cells(ctx context.Context, dir string, r row, rounds int) (string, error) {
	var usual, large []cost
	for range rounds {
		a, err := s.measure(ctx, dir, r, r.size)
		if err != nil {
			return "", err
		}
		b, err := s.measure(ctx, dir, r, 10*r.size)
		if err != nil {
			return "", err
		}
		usual, large = append(usual, a), append(large, b)
	}
	a, b := medians(usual), medians(large)
	return fmt.Sprintf("%.1f → %.1f | %.1f → %.1f | %.2f → %.2f",
		a.entries, b.entries, a.calls, b.calls, a.milliseconds, b.milliseconds), nil
}

func medians(all []cost) cost {
	median := func(of func(cost) float64) float64 {
		var values []float64
		for _, c := range all {
			values = append(values, of(c))
		}
		slices.Sort(values)
		return values[len(values)/2]
	}
	return cost{
		entries:      median(func(c cost) float64 { return c.entries }),
		calls:        median(func(c cost) float64 { return c.calls }),
		milliseconds: median(func(c cost) float64 { return c.milliseconds }),
	}
}
