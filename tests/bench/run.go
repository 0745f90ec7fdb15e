package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"time"
)

// run is one execution of the command.
type run struct {
	*options
	scratch  string // directory for programs and data
	out, log io.Writer
	abort    context.CancelCauseFunc
	kept     map[*system]*cluster // clusters that serve the whole run
}

// trial is one workload on one cluster.
type trial struct {
	*run
	*cluster
	name  string // of workload, system and round
	round int
	value string
	open  []conn // closed at the end of the trial
}

// all measures each workload, and reports the results.
func (r *run) all(ctx context.Context) error {
	systems, err := r.provide(ctx)
	if err != nil {
		return err
	}
	defer func() {
		for _, c := range r.kept {
			c.remove()
		}
	}()
	rep := &report{systems: systems}
	for _, w := range r.workloads {
		for round := range r.rounds {
			if err := r.measureRound(ctx, rep, w, round); err != nil {
				return err
			}
		}
		fmt.Fprint(r.out, rep.details(w))
		if r.json != "" { // after each workload, so that a later failure loses little
			if err := rep.writeJSON(r.json); err != nil {
				return err
			}
		}
	}
	method := r.method(systems)
	fmt.Fprintf(r.out, "## Summary\n\n%s%s", rep.summary(), method)
	if r.page == "" {
		return nil
	}
	caption := fmt.Sprintf("%d members and the load share one machine with %d cores. Medians of %d rounds; a load lasts %g s.",
		r.members, runtime.NumCPU(), r.rounds, r.time.Seconds())
	return writePage(r.page, rep, method, caption)
}

// measureRound adds one trial of each system to the report.
func (r *run) measureRound(ctx context.Context, rep *report, w workload, round int) error {
	for i := range rep.systems {
		s := rep.systems[(i+round)%len(rep.systems)]
		if s.only != nil && !slices.Contains(s.only, w.name) {
			continue
		}
		if w.kind&ofServer != 0 && s != rep.systems[slices.IndexFunc(rep.systems, func(o *system) bool { return o.server == s.server })] {
			continue
		}
		f, err := r.measure(ctx, w, s, round)
		if err != nil {
			return fmt.Errorf("%s on %s: %w", w.name, s.name, err)
		}
		rep.results = append(rep.results, result{w.name, s.name, round, f})
	}
	return nil
}

// measure runs one trial.
func (r *run) measure(ctx context.Context, w workload, s *system, round int) (f figures, err error) {
	begin := time.Now()
	t := &trial{run: r, cluster: r.kept[s], name: fmt.Sprintf("%s %s %d", w.name, s.name, round+1), round: round, value: letters(r.valueBytes)}
	if t.cluster == nil {
		if t.cluster, err = r.startCluster(ctx, s); err != nil {
			return nil, err
		}
		if s.java {
			r.kept[s], t.cold = t.cluster, r.warm
		} else {
			defer t.remove()
		}
	}
	defer t.closeConns()
	if s.java {
		if err := t.warmUp(ctx); err != nil {
			return nil, fmt.Errorf("warm-up: %w", err)
		}
	}
	if s.prepare != nil {
		if err := s.prepare(ctx, t); err != nil {
			return nil, err
		}
	}
	started := time.Since(begin)
	runtime.GC()
	f, err = w.run(ctx, t)
	if err = errors.Join(err, t.keepLogs()); err != nil {
		return nil, err
	}
	if s.java {
		delete(f, memory) // shows the heap that earlier trials have left
		t.closeConns()
		if err := t.settle(ctx); err != nil {
			return nil, err
		}
	}
	fmt.Fprintf(r.log, "%s: %.1f s, of which %.1f s to start\n", t.name, time.Since(begin).Seconds(), started.Seconds())
	return f, nil
}

// waitLimit is the longest wait for a condition. The restart of a large member must fit.
const waitLimit = 3 * time.Minute

// await calls check until it returns nil. Its pauses are short, because some waits are measured.
func await(ctx context.Context, check func() error) error {
	for end := time.Now().Add(waitLimit); ; {
		err := check()
		if err == nil {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("after %v: %w", waitLimit, err)
		}
		if err := sleep(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
