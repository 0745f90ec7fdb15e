package embed

import (
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testport"
)

const (
	// loadEndpoints is set in the process that writes for BenchmarkActivity.
	loadEndpoints = "COORDD_TEST_LOAD_ENDPOINTS"
	activityRound = time.Second // the default of coordd top
)

// BenchmarkActivity compares the processor time of three members for a put, with and without a running call of Activity
// at each. An iteration has four rounds in the order without, with, with, without, which cancels a steady drift.
//
// Another process writes, so the time of clients does not dilute the ratio. The members skip fsync, and the keys have
// more prefixes than there are counters. Both raise the ratio.
func BenchmarkActivity(b *testing.B) {
	if endpoints := os.Getenv(loadEndpoints); endpoints != "" {
		writeLoad(b, strings.Split(endpoints, ","))
		return
	}
	first, clients := loadedCluster(b)
	var all [][2]putCost // without and with Activity
	var total [2]putCost
	var counted atomic.Int64
	for b.Loop() {
		var costs [2]putCost
		for _, with := range []int{0, 1, 1, 0} {
			before, revision := processorTime(b), first.member.Revision()
			if with == 1 {
				countCalls(b, clients, &counted)
			} else {
				<-time.After(activityRound)
			}
			took, puts := processorTime(b)-before, first.member.Revision()-revision
			costs[with].add(took, puts)
			total[with].add(took, puts)
		}
		all = append(all, costs)
	}
	if total[0].puts == 0 || float64(counted.Load()) <= total[1].puts/2 {
		b.Fatalf("%.0f puts without Activity, and %.0f with it, of which it has counted %d", total[0].puts, total[1].puts, counted.Load())
	}
	var squares float64 // for the standard error of a ratio of sums
	for _, costs := range all {
		squares += math.Pow(total[1].excess(costs[1])-total[0].excess(costs[0]), 2)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(total[0].perPut(), "µs/put")
	b.ReportMetric(total[1].perPut()/total[0].perPut(), "ratio")
	b.ReportMetric(math.Sqrt(squares), "standard-error")
}

// putCost is the processor time for a number of puts.
type putCost struct{ micros, puts float64 }

func (c *putCost) add(took time.Duration, puts int64) {
	c.micros, c.puts = c.micros+float64(took.Microseconds()), c.puts+float64(puts)
}

func (c putCost) perPut() float64 { return c.micros / c.puts }

// excess returns the share of the time of c by which a part of c has exceeded the mean.
func (c putCost) excess(part putCost) float64 { return (part.micros - part.puts*c.perPut()) / c.micros }

// processorTime returns the time that this process has used, without its children.
func processorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// countCalls calls Activity at all members for a round, and adds the calls that they have counted.
func countCalls(b *testing.B, clients []*client.Client, counted *atomic.Int64) {
	var calls errgroup.Group
	for _, c := range clients {
		calls.Go(func() error {
			a, err := c.Activity(b.Context(), "", activityRound, 2)
			for _, m := range a.GetMethods() {
				counted.Add(m.Calls)
			}
			return err
		})
	}
	if err := calls.Wait(); err != nil {
		b.Fatal(err)
	}
}

// loadedCluster starts three members on loopback, and a process that writes to them. It returns the first member, and a
// client for each.
func loadedCluster(b *testing.B) (first *Node, clients []*client.Client) {
	var peers, initial, endpoints []string
	for i := range 3 {
		peers = append(peers, "http://"+testport.Address(b))
		initial = append(initial, fmt.Sprintf("m%d=%s", i, peers[i]))
	}
	for i := range peers {
		cfg := NewConfig()
		cfg.Name, cfg.Dir, cfg.UnsafeNoFsync, cfg.Logger = fmt.Sprint("m", i), b.TempDir(), true, zap.NewNop()
		cfg.ListenPeerURLs, cfg.AdvertisePeerURLs, cfg.InitialCluster = peers[i:i+1], peers[i:i+1], strings.Join(initial, ",")
		cfg.ListenClientURLs, cfg.QuotaBytes = []string{"http://127.0.0.1:0"}, -1
		n, err := Start(b.Context(), cfg)
		must.OK(b, err)
		b.Cleanup(func() { must.OK(b, n.Close()) })
		c, err := client.New(n.ClientURLs())
		must.OK(b, err)
		b.Cleanup(func() { must.OK(b, c.Close()) })
		if clients, endpoints = append(clients, c), append(endpoints, n.ClientURLs()...); i == 0 {
			first = n
		}
	}
	load := exec.Command(os.Args[0], "-test.run=^$", "-test.bench=^BenchmarkActivity$", "-test.benchtime=1x")
	load.Env = append(os.Environ(), loadEndpoints+"="+strings.Join(endpoints, ","))
	input, err := load.StdinPipe()
	must.OK(b, err)
	var output strings.Builder
	load.Stdout, load.Stderr = &output, &output
	must.OK(b, load.Start())
	b.Cleanup(func() {
		if _ = input.Close(); load.Wait() != nil {
			b.Errorf("the writing process: %s", &output)
		}
	})
	for end := time.Now().Add(time.Minute); first.member.Revision() < 10_000; <-time.After(10 * time.Millisecond) {
		if time.Now().After(end) {
			b.Fatal("the cluster has not stored the first puts")
		}
	}
	return first, clients
}

// writeLoad puts values of 256 bytes with 16 callers for each endpoint, until the standard input ends.
func writeLoad(b *testing.B, endpoints []string) {
	var ended atomic.Bool
	var next atomic.Int64
	var writers errgroup.Group
	value := strings.Repeat("v", 256)
	for _, endpoint := range endpoints {
		c, err := client.New([]string{endpoint})
		if err != nil {
			b.Fatal(err)
		}
		defer c.Close()
		for range 16 {
			writers.Go(func() (err error) {
				for err == nil && !ended.Load() {
					_, err = c.Put(b.Context(), fmt.Sprintf("app/%d/key", next.Add(1)%4096), value)
				}
				return err
			})
		}
	}
	_, _ = io.Copy(io.Discard, os.Stdin) // an error ends the input, too
	ended.Store(true)
	if err := writers.Wait(); err != nil {
		b.Fatal(err)
	}
}
