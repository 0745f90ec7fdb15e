package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == floorCommand {
		exit(serveFloor(os.Args[2:]))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := execute(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	exit(err)
}

func exit(err error) {
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// options are the values of the flags.
type options struct {
	systems                   []string
	workloads                 []workload
	rounds, members, conns    int
	keys, valueBytes, kills   int
	time, warm                time.Duration
	dir, profiles, page, json string
	logs, apart               string
	apartNice                 int
	command                   string // repeats the run

	// Options of Kubernetes' workloads.
	kubeNodes, maxNodes, megabytes, putRate int
	cachingServers                          int
	prevKV                                  bool
	compaction, outage, stepLimit           time.Duration
}

const usage = `Usage, in the directory tests: go run ./bench [flags]

A system is SERVER or SERVER:CLIENT. Ratios divide the first system by each other one. The summary and
the plot compare the first two systems; the summary divides further ones by the first.

  SERVER     what it is                                      default CLIENT
  coordd     this checkout                                   coordd
  a commit   coordd, built from the git history              coordd
  etcd       etcd 3.7, as installed by .ci/programs          etcd
  archiving  this checkout, with --backup-url                coordd's
  quotas     this checkout, with 1,000 quotas                coordd's
  secret     this checkout, with a secret; puts and gets     coordd's
  etcd-tls   etcd with mutual TLS and users; puts and gets   etcd
  zookeeper  ZooKeeper from Debian's libzookeeper-java       go-zookeeper, and no other
  floor      a gRPC server that answers with constants       etcd
  a path     a program with etcd's flags, such as ./server   etcd

CLIENT is coordd (package client of this checkout) or etcd (etcd's Go client).

Workloads:
`

func parse(args []string, log io.Writer) (*options, error) {
	o := &options{command: strings.Join(append([]string{"cd tests && go run ./bench"}, args...), " ")}
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.SetOutput(log)
	f.Usage = func() {
		fmt.Fprint(log, usage)
		for _, w := range workloads {
			fmt.Fprintf(log, "  %-16s %s\n", w.name, w.about)
		}
		fmt.Fprint(log, "\nFlags:\n")
		f.PrintDefaults()
	}
	systems := f.String("systems", "coordd:etcd,etcd,coordd:coordd,zookeeper", "systems, separated by commas")
	names := f.String("workloads", "table",
		`workloads, separated by commas; "table" stands for those of the summary, "all" for all but sustained and kube*`)
	f.IntVar(&o.rounds, "rounds", 5, "number of rounds")
	f.DurationVar(&o.time, "time", 2*time.Second, "measured time of a trial that measures a rate")
	f.DurationVar(&o.warm, "warm", 30*time.Second, "duration of the load that warms up ZooKeeper")
	f.IntVar(&o.members, "members", 3, "number of members of a cluster")
	f.IntVar(&o.conns, "conns", 0, "number of client instances that the workers share; 0 stands for that of the workload")
	f.IntVar(&o.keys, "keys", 200_000, "number of keys in workloads with many keys")
	f.IntVar(&o.valueBytes, "value", 256, "size of values, in bytes")
	f.IntVar(&o.kills, "kills", 10, "number of kills in a trial of the workload kills")
	f.IntVar(&o.kubeNodes, "nodes", 5000, "number of Kubernetes nodes; in kube-max, that of the first step")
	f.IntVar(&o.maxNodes, "max-nodes", 50_000, "number of nodes at which kube-max ends")
	f.IntVar(&o.megabytes, "mb", 3000, "size of the pods in kube-join and kube-day, in millions of bytes")
	f.IntVar(&o.putRate, "puts", 1000, "updates of pods of 10 kB per second in kube-join and kube-day")
	f.DurationVar(&o.compaction, "compact", 0,
		"interval between compactions in sustained and kube*; 0 stands for a quarter of -time")
	f.IntVar(&o.cachingServers, "caches", apiServers, "number of API servers that have watch caches in kube*")
	f.BoolVar(&o.prevKV, "prev-kv", false, "watch with prev_kv in kube*, like Kubernetes before 1.38")
	f.DurationVar(&o.outage, "outage", 2*time.Minute, "time for which a follower is down in kube-day")
	f.DurationVar(&o.stepLimit, "limit", 10*time.Minute, "time after which a step of kube-join or kube-day has failed")
	f.StringVar(&o.dir, "dir", "", "directory for the members' data; by default the system's temporary directory")
	f.IntVar(&o.apartNice, "apart-nice", 19, "niceness of the member of -apart")
	f.StringVar(&o.apart, "apart", "",
		"directory on another disk for the new member of kube-join and kube-day, which then also gets the lowest priority")
	f.StringVar(&o.profiles, "profiles", "", "directory for profiles of the members and the load generator")
	f.StringVar(&o.logs, "logs", "", "directory for the members' logs, and for the latencies of each second in kube-join and kube-day")
	f.StringVar(&o.page, "page", "", "Markdown file whose marked part gets the summary; the plot is written beside it")
	f.StringVar(&o.json, "json", "", "file for the figures of all trials")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	switch {
	case f.NArg() > 0:
		return nil, fmt.Errorf("unexpected argument %q; see -help", f.Arg(0))
	case min(o.rounds, o.members, o.keys, o.kills) < 1 || o.time <= 0 || o.warm <= 0:
		return nil, errors.New("-rounds, -members, -keys, -kills, -time and -warm must be positive")
	case min(o.kubeNodes, o.maxNodes, o.megabytes, o.putRate) < 1 || o.stepLimit <= 0:
		return nil, errors.New("-nodes, -max-nodes, -mb, -puts and -limit must be positive")
	case o.cachingServers < 1 || o.cachingServers > apiServers:
		return nil, fmt.Errorf("-caches must be from 1 to %d", apiServers)
	case o.conns < 0 || o.compaction < 0 || o.outage < 0:
		return nil, errors.New("-conns, -compact and -outage must not be negative")
	case o.valueBytes < 0 || o.valueBytes > batchBytes:
		return nil, fmt.Errorf("-value must be between 0 and %d", batchBytes)
	}
	o.compaction = cmp.Or(o.compaction, o.time/4)
	o.systems = strings.Split(*systems, ",")
	var err error
	if o.workloads, err = selectWorkloads(strings.Split(*names, ","), o.members); err != nil {
		return nil, err
	}
	if o.page != "" { // fail before the run, not after it
		_, _, err = splitPage(o.page)
	}
	return o, err
}

// execute runs the command. Tables go to out, and progress goes to log.
func execute(ctx context.Context, args []string, out, log io.Writer) error {
	o, err := parse(args, log)
	if err != nil {
		return err
	}
	for _, dir := range []string{o.profiles, o.logs} {
		if err := os.MkdirAll(cmp.Or(dir, "."), 0o755); err != nil {
			return err
		}
	}
	dir, err := os.MkdirTemp(o.dir, "coordd-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	r := &run{options: o, scratch: dir, out: out, log: log, abort: abort, kept: map[*system]*cluster{}}
	err = r.all(ctx)
	if ctx.Err() != nil {
		return context.Cause(ctx) // other errors follow from this one
	}
	return err
}
