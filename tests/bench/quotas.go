package main

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/client"
)

// withQuotas is the name of the system that is this checkout with 1,000 quotas. Each key of the workloads with few keys
// is below one of them.
const withQuotas = "quotas"

func setQuotas(ctx context.Context, t *trial) error {
	c, err := dial[coorddConn](t, t.nodes...)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(200)
	for i := 0; i < fewKeys; i += 10 {
		g.Go(func() error {
			first := key(i)
			return await(ctx, func() error { // a new cluster has yet to raise its format level
				_, err := c.c.SetQuota(ctx, first[:len(first)-1], client.QuotaLimits{Keys: 10, Bytes: 1 << 40})
				return err
			})
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("cannot set the quotas: %w", err)
	}
	return nil
}
