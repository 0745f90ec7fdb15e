package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/coordd/coordd/tests/bench/internal/host"
)

const coorddServer, etcdServer = "coordd", "etcd"

// server is a program with etcd's flags.
type server struct{ name, program, version string }

// provide finds the program for an entry of -servers, or builds it in dir.
func provide(ctx context.Context, log io.Writer, entry, dir string) (s server, err error) {
	name, path, hasPath := strings.Cut(entry, "=")
	s.name = name
	switch {
	case name == "" || strings.Contains(name, "/"):
		err = errors.New("a program needs a name, as in old=/path/to/coordd")
	case hasPath:
		var content []byte
		content, err = os.ReadFile(path)
		hash := sha256.Sum256(content)
		s.program, s.version = path, fmt.Sprintf("SHA-256 %x", hash[:6])
	case name == etcdServer:
		s.program, s.version, err = host.Etcd(ctx)
	default:
		s.program = filepath.Join(dir, name)
		s.version, err = host.Build(ctx, log, name, s.program)
	}
	if err != nil {
		return s, fmt.Errorf("cannot use the server %q: %w", entry, err)
	}
	s.program, err = filepath.Abs(s.program)
	return s, err
}

// run schedules trials and collects their results.
type run struct {
	options

	mu       sync.Mutex // guards the fields below while trials run
	log      io.Writer
	saved    io.Writer
	report   report
	failures error
}

// measure runs all trials. One that fails does not stop the others.
func (r *run) measure(ctx context.Context) error {
	if err := checkMachine(ctx); err != nil {
		return err
	}
	file, err := os.OpenFile(cmp.Or(r.save, os.DevNull), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer file.Close() // each write is checked
	r.saved = file
	dir, err := os.MkdirTemp("", "bench-sick-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	var servers []server
	for entry := range strings.SplitSeq(r.servers, ",") {
		s, err := provide(ctx, r.log, entry, dir)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(servers, func(o server) bool { return o.name == s.name }) {
			return fmt.Errorf("-servers contains %s twice", s.name)
		}
		servers = append(servers, s)
	}
	r.schedule(ctx, servers)
	return cmp.Or(context.Cause(ctx), r.failures)
}

// schedule starts each trial when a slot is free, and waits for all. A saturating load runs alone.
func (r *run) schedule(ctx context.Context, servers []server) {
	var trials sync.WaitGroup
	defer trials.Wait()
	slots := semaphore.NewWeighted(r.parallel)
	var lastStart time.Time
	for round := range r.rounds {
		for _, s := range r.scenarios {
			need := int64(1)
			if s.base == saturated {
				need = r.parallel
			}
			for i := range servers {
				// Clusters that start at the same moment would starve the others.
				if slots.Acquire(ctx, need) != nil || !sleep(ctx, time.Until(lastStart.Add(r.warmUp))) {
					return
				}
				lastStart = time.Now()
				trials.Go(func() {
					defer slots.Release(need)
					r.runTrial(ctx, s, servers[(i+round)%len(servers)], round+1)
				})
			}
		}
	}
}

func (r *run) runTrial(ctx context.Context, s scenario, on server, round int) {
	t := trial{Scenario: s.name, Program: on.program, WarmUp: r.warmUp, Span: cmp.Or(r.span, s.span())}
	res := result{Scenario: s.name, Server: on.name, Setup: setup{on.version, host.Hardware(), t.Span.Seconds()}}
	var err error
	if r.logs != "" {
		t.Logs = filepath.Join(r.logs, fmt.Sprintf("%s-%s-%d", s.name, on.name, round))
		err = os.MkdirAll(t.Logs, 0o755)
	}
	if err == nil {
		res.Rows, err = t.spawn(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		r.report.add(res)
		err = json.NewEncoder(r.saved).Encode(res)
	}
	label := fmt.Sprintf("round %d, %s on %s", round, s.name, on.name)
	if err != nil {
		r.failures = errors.Join(r.failures, fmt.Errorf("%s: %w", label, err))
		fmt.Fprintf(r.log, "%s: %v\n", label, err)
		return
	}
	fmt.Fprintf(r.log, "%s: done, with the machine %.0f %% busy\n", label, res.Rows[wholeCluster][machineBusy])
}
