package main

import (
	"context"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"
)

func leases(ctx context.Context, t *trial) (figures, error) {
	return drive(ctx, t, load[v3Conn]{workers: 64, conns: 8, op: func(ctx context.Context, c v3Conn, worker, _ int) error {
		lease, err := c.grant(ctx, 60)
		if err != nil {
			return err
		}
		if err := c.attach(ctx, key(worker), t.value, lease); err != nil {
			return err
		}
		return c.revoke(ctx, lease)
	}})
}

// grantMany returns n leases that outlive the trial.
func (t *trial) grantMany(ctx context.Context, n int) ([]int64, error) {
	c, err := dial[v3Conn](t, t.nodes...)
	if err != nil {
		return nil, err
	}
	ids := make([]int64, n)
	var g errgroup.Group
	g.SetLimit(32)
	for i := range ids {
		g.Go(func() (err error) {
			ids[i], err = c.grant(ctx, int64((2*t.time+time.Hour)/time.Second))
			return err
		})
	}
	return ids, g.Wait()
}

func keepalives(ctx context.Context, t *trial) (figures, error) {
	ids, err := t.grantMany(ctx, 2000)
	if err != nil {
		return nil, err
	}
	return drive(ctx, t, load[v3Conn]{workers: 64, conns: 8, op: func(ctx context.Context, c v3Conn, _, _ int) error {
		return c.renew(ctx, ids[rand.IntN(len(ids))])
	}})
}

func locks(ctx context.Context, t *trial) (figures, error) {
	ids, err := t.grantMany(ctx, 32)
	if err != nil {
		return nil, err
	}
	return drive(ctx, t, load[v3Conn]{workers: len(ids), conns: len(ids), op: func(ctx context.Context, c v3Conn, worker, _ int) error {
		return c.lockOnce(ctx, "/bench-lock", ids[worker])
	}})
}
