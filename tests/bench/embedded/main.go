// Command embedded measures what one embedded member costs its program, beside etcd's package embed. It needs Linux.
//
// Each system has a program of its own in a directory below this one, so that neither pays for the packages of the
// other. Each measurement is a new process with an empty data directory. The systems take turns to be the first of a
// round. etcd waits for a random part of an election timeout at its first start, so a ratio is that of the medians.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/coordd/coordd/tests/bench/embedded/probe"
	"github.com/coordd/coordd/tests/bench/internal/host"
)

var systems = []string{"coordd", "etcd"}

type options struct {
	rounds  int
	rest    time.Duration
	peerURL string
	dir     string
}

func main() {
	var o options
	flag.IntVar(&o.rounds, "rounds", 9, "number of processes of each system")
	flag.DurationVar(&o.rest, "rest", 5*time.Second, "time between the put and the measurements at rest")
	flag.StringVar(&o.peerURL, "peer-url", "http://127.0.0.1:0", "URL for other members")
	flag.StringVar(&o.dir, "dir", os.TempDir(), "directory for the data, which should be on a disk")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	results, err := run(ctx, o)
	stop()
	if err != nil {
		log.Fatal(err)
	}
	printTable(os.Stdout, results["coordd"], results["etcd"])
	fmt.Printf("\nMedians and ranges of %d rounds, after a rest of %v, on %s.\n", o.rounds, o.rest, host.Hardware())
}

// run builds the programs, and returns the results of all rounds by system.
func run(ctx context.Context, o options) (_ map[string][]probe.Result, err error) {
	if o.rounds < 1 {
		return nil, errors.New("-rounds must be at least 1")
	}
	dir, err := os.MkdirTemp(o.dir, "coordd-bench-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	for _, system := range systems {
		source := "github.com/coordd/coordd/tests/bench/embedded/" + system
		if _, err := host.Output(ctx, "", "go", "build", "-buildvcs=false", "-o", filepath.Join(dir, system), source); err != nil {
			return nil, err
		}
	}
	results := map[string][]probe.Result{}
	for round := range o.rounds {
		for i := range systems {
			system := systems[(round+i)%len(systems)]
			result, err := measure(ctx, filepath.Join(dir, system), o)
			if err != nil {
				return nil, err
			}
			results[system] = append(results[system], result)
		}
	}
	return results, nil
}

// measure runs a program once.
func measure(ctx context.Context, program string, o options) (result probe.Result, err error) {
	data := program + ".data"
	out, err := host.Output(ctx, "", program, "-dir", data, "-rest", o.rest.String(), "-peer-url", o.peerURL)
	if err != nil {
		return result, err
	}
	err = json.Unmarshal([]byte(out), &result)
	return result, errors.Join(err, os.RemoveAll(data))
}

// row is a measurement in the table.
type row struct {
	name     string
	decimals int
	value    func(probe.Result) float64
}

var rows = []row{
	{"goroutines at rest", 0, func(r probe.Result) float64 { return float64(r.Goroutines) }},
	{"anonymous memory at rest, MB", 1, func(r probe.Result) float64 { return float64(r.AnonymousKiB) * 1024 / 1e6 }},
	{"from the first start to the first put, ms", 0, func(r probe.Result) float64 { return r.FirstPut.Seconds() * 1000 }},
}

// summarize returns the median of the row's values, and a text that also has their range.
func (r row) summarize(results []probe.Result) (median float64, text string) {
	var values []float64
	for _, result := range results {
		values = append(values, r.value(result))
	}
	slices.Sort(values)
	last := len(values) - 1
	median = (values[last/2] + values[len(values)/2]) / 2
	return median, fmt.Sprintf("%.*f (%.*f–%.*f)", r.decimals, median, r.decimals, values[0], r.decimals, values[last])
}

func printTable(w io.Writer, coordd, etcd []probe.Result) {
	fmt.Fprintln(w, "| measurement | coordd | etcd | coordd ÷ etcd |")
	fmt.Fprintln(w, "|---|--:|--:|--:|")
	for _, r := range rows {
		ours, ourText := r.summarize(coordd)
		theirs, theirText := r.summarize(etcd)
		fmt.Fprintf(w, "| %s ↓ | %s | %s | %.2f |\n", r.name, ourText, theirText, ours/theirs)
	}
}
