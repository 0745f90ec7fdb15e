package main

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	probeInterval = 5 * time.Millisecond // between the starts of two puts
	probeTimeout  = 3 * time.Second      // of one put; it also limits the puts in flight to 600
)

// probe starts puts at a fixed rate, and does not wait for earlier ones. So the gaps between their
// acknowledgements do not depend on the timeout of a put that the cluster has lost.
type probe struct {
	started atomic.Int64 // number of the latest put
	newest  atomic.Int64 // highest number of an acknowledged put
	failed  failures

	mu      sync.Mutex
	acks    []time.Time
	slowest time.Duration // of the acknowledged puts
}

// send starts puts until stop is closed, and waits for their end.
func (p *probe) send(ctx context.Context, t *trial, c conn, stop <-chan struct{}) {
	var wg sync.WaitGroup
	defer wg.Wait()
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return
		case <-tick.C:
		}
		n := p.started.Add(1)
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, probeTimeout)
			defer cancel()
			begin := time.Now()
			if err := c.put(ctx, anyKey(), t.value); err != nil {
				p.failed.add(t, err)
				return
			}
			p.mu.Lock()
			defer p.mu.Unlock()
			p.acks, p.slowest = append(p.acks, time.Now()), max(p.slowest, time.Since(begin))
			p.newest.Store(max(n, p.newest.Load()))
		})
	}
}

// recovered waits until a put that starts from now on is acknowledged, and then a little longer.
func (p *probe) recovered(ctx context.Context) error {
	return errors.Join(awaitGrowth(ctx, &p.newest, p.started.Load()), sleep(ctx, 300*time.Millisecond))
}

// longestGap returns the longest time between two successive acknowledgements that ends after from
// and begins before to.
func longestGap(acks []time.Time, from, to time.Time) (gap time.Duration) {
	for i := 1; i < len(acks); i++ {
		if acks[i].After(from) && acks[i-1].Before(to) {
			gap = max(gap, acks[i].Sub(acks[i-1]))
		}
	}
	return gap
}

// measurePause measures the pause that a fault causes for a client that knows these members.
func (t *trial) measurePause(ctx context.Context, known []*member, fault func(*probe) error) (figures, error) {
	c, err := dial[conn](t, known...)
	if err != nil {
		return nil, err
	}
	var (
		p        probe
		sender   sync.WaitGroup
		from, to time.Time
	)
	stop := make(chan struct{})
	sender.Go(func() { p.send(ctx, t, c, stop) })
	if err = p.recovered(ctx); err == nil {
		from = time.Now()
		err = fault(&p)
		to = time.Now()
	}
	if err == nil { // a gap counts only when it has ended
		err = awaitGrowth(ctx, &p.newest, p.started.Load())
	}
	close(stop)
	sender.Wait()
	t.cold = t.warm / 10 // a restarted member has lost its compiled code
	return figures{pause: ms(longestGap(p.acks, from, to)), slowest: ms(p.slowest), failedPuts: float64(p.failed.Load())}, err
}

// leaderFirst returns all members, beginning with the leader.
func (c *cluster) leaderFirst(ctx context.Context) ([]*member, error) {
	leader, err := c.leader(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.Index(c.nodes, leader)
	return slices.Concat(c.nodes[i:], c.nodes[:i]), nil
}

// failover kills the leader. The client knows one follower, or all members.
func failover(oneFollower bool) runner {
	return func(ctx context.Context, t *trial) (figures, error) {
		members, err := t.leaderFirst(ctx)
		if err != nil {
			return nil, err
		}
		known := members
		if oneFollower {
			known = members[1+t.round%(len(members)-1):][:1]
		}
		f, err := t.measurePause(ctx, known, func(p *probe) error {
			return errors.Join(members[0].end(ctx, syscall.SIGKILL), p.recovered(ctx))
		})
		if err == nil && t.system.java { // the next trial needs the member
			err = t.start(ctx, members[0])
		}
		return f, err
	}
}

// rolling restarts one member after the other.
func rolling(ctx context.Context, t *trial) (figures, error) {
	members, err := t.leaderFirst(ctx)
	if err != nil {
		return nil, err
	}
	return t.measurePause(ctx, members, func(p *probe) error {
		for _, m := range members {
			if err := m.end(ctx, syscall.SIGTERM); err != nil {
				return err
			}
			if err := errors.Join(t.start(ctx, m), p.recovered(ctx)); err != nil {
				return err
			}
		}
		return nil
	})
}
