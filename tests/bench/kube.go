package main

// This file has the workloads that measure how much of Kubernetes' load a cluster takes.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
)

// startKube returns a plane with the objects of -nodes, whose background runs.
func (t *trial) startKube(ctx context.Context, m mix) (*plane, error) {
	p, err := t.newPlane(ctx, m, t.nodes)
	if err != nil {
		return nil, err
	}
	if err = p.fill(ctx, t.kubeNodes); err == nil {
		err = p.startCaches(ctx)
	}
	if err != nil {
		p.close()
		return nil, err
	}
	p.startUpkeep()
	return p, nil
}

// measureWrites writes at a rate for the measured time, see startWrites.
func (p *plane) measureWrites(ctx context.Context, rate float64) (figures, error) {
	failed := p.failed.Load()
	finish := p.startWrites(ctx, rate)
	var (
		measured      period
		before, after resources
		payload       int64
	)
	f, err := p.window(ctx, new(atomic.Bool), &p.written, func(ctx context.Context) error {
		var err1, err2 error
		before, err1 = p.usage()
		measured.from, payload = p.now(), p.payload.Load()
		err := errors.Join(sleep(ctx, p.time), awaitGrowth(ctx, &p.payload, payload))
		measured.to, payload = p.now(), p.payload.Load()-payload
		after, err2 = p.usage()
		return errors.Join(err, err1, err2)
	})
	writes := finish()
	if err != nil {
		return nil, err
	}
	l, _ := measured.of(writes)
	f[p50], f[p99], f[slowest] = ms(l.quantile(.5)), ms(l.quantile(.99)), ms(l.quantile(1))
	f[valueRate] = float64(payload) / 1e6 / (measured.to - measured.from).Seconds()
	f[diskBytes] = float64(after.written-before.written) / float64(len(p.nodes)) / float64(payload)
	f[errorCount] = float64(p.failed.Load() - failed)
	p.watchFigures(f, measured, writes)
	return f, nil
}

func kubePaced(ctx context.Context, t *trial) (figures, error) {
	p, err := t.startKube(ctx, busyMix)
	if err != nil {
		return nil, err
	}
	defer p.close()
	return p.measureWrites(ctx, busyMix.rate()*float64(t.kubeNodes))
}

func kubeBusy(m mix) runner {
	return func(ctx context.Context, t *trial) (figures, error) {
		p, err := t.startKube(ctx, m)
		if err != nil {
			return nil, err
		}
		defer p.close()
		return p.measureWrites(ctx, 0)
	}
}

// kubeMax adds nodes until the objectives are missed.
func kubeMax(ctx context.Context, t *trial) (figures, error) {
	p, err := t.startKube(ctx, busyMix)
	if err != nil {
		return nil, err
	}
	defer p.close()
	return climb(t.kubeNodes, t.maxNodes, func(nodes int) (figures, error) {
		if err := p.fill(ctx, nodes); err != nil {
			return nil, err
		}
		if err := sleep(ctx, t.time/5); err != nil { // the members store the new objects
			return nil, err
		}
		f, err := p.measureWrites(ctx, busyMix.rate()*float64(nodes))
		if err == nil {
			fmt.Fprintf(t.log, "%s: %d nodes: p99 %.0f ms, lag of watches %.0f ms, %.0f errors, %.0f missed events\n",
				t.name, nodes, f[p99], f[watchLag], f[errorCount], f[missedEvents])
		}
		return f, err
	})
}

// climb measures from a number of nodes on, with a fifth more in each step, up to most. It returns the
// figures of the last step before one that misses an objective. Without such a step, mostNodes is 0.
func climb(nodes, most int, measure func(nodes int) (figures, error)) (figures, error) {
	best := figures{mostNodes: 0}
	for {
		f, err := measure(nodes)
		if err != nil {
			return nil, err
		}
		if max(f[p99], f[watchLag]) >= ms(objective) || f[errorCount]+f[missedEvents] > 0 {
			best[missedEvents] = f[missedEvents]
			return best, nil
		}
		maps.Copy(best, f)
		if best[mostNodes] = float64(nodes); nodes >= most {
			return best, nil
		}
		nodes = min(most, nodes+(nodes+4)/5)
	}
}
