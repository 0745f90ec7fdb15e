package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// measureFault runs all groups beside the fault of s, and adds their figures to r.
func (t trial) measureFault(ctx context.Context, c *cluster, s scenario, r rows) error {
	sick, other := c.members[:1], c.members[1]
	switch s.role {
	case follower:
		sick, other = c.members[1:2], c.members[0]
	case everyMember:
		sick = c.members
	}
	groups, contests := map[string]group{}, map[string]*contest{}
	for _, kind := range []struct {
		name    string
		dial    dialer
		members []*member
		locks   bool
	}{
		{ownClient, c.dialCoordd, c.members, s.lock},
		{etcdClient, c.dialEtcd, c.members, s.lock},
		{pinnedClient, c.dialEtcd, []*member{c.bystander()}, false},
		{localClient, c.dialEtcd, sick[:1], false},
	} {
		g, err := connectGroup(ctx, kind.dial, kind.members)
		if err != nil {
			return fmt.Errorf("cannot connect the clients %q: %w", kind.name, err)
		}
		groups[kind.name], r[kind.name] = g, figures{}
		if kind.locks {
			contests[kind.name] = &contest{name: keyPrefix + "lock-" + kind.name}
			for _, in := range g {
				go contests[kind.name].contend(ctx, in.conn)
			}
		}
	}

	w := t.nextWindow()
	var loads sync.WaitGroup
	for name, g := range groups {
		loads.Go(func() { maps.Copy(r[name], g.run(ctx, w)) })
	}
	sleep(ctx, time.Until(w.begin)-t.WarmUp/10)
	if err := c.checkRoles(ctx); s.fault != "" && err != nil {
		return err
	}
	held, heal := context.WithCancel(ctx)
	var injectors errgroup.Group
	if s.fault != "" && sleep(ctx, time.Until(w.begin)) {
		for _, m := range sick {
			injectors.Go(func() error { return faultKinds[s.fault].inject(held, m, other) })
		}
	}
	loads.Wait()
	heal()
	for name, lock := range contests {
		maps.Copy(r[name], lock.figures(w))
	}
	return injectors.Wait()
}

// measureIdle returns the processor time of all members without calls, in ms per second.
func (t trial) measureIdle(ctx context.Context, c *cluster) (float64, error) {
	sleep(ctx, t.WarmUp)
	before, errBefore := c.processorTime()
	sleep(ctx, t.Span)
	after, errAfter := c.processorTime()
	return 1000 * (after - before).Seconds() / t.Span.Seconds(), errors.Join(errBefore, errAfter)
}

// saturate puts as fast as the cluster answers. Compactions keep the data below the quota.
func (t trial) saturate(ctx context.Context, c *cluster) (figures, error) {
	const conns, writersPerConn, compactionPeriod = 16, 32, 5 * time.Second
	calls, value := &tally{window: t.nextWindow()}, strings.Repeat("v", 256)
	running, cancel := context.WithDeadline(ctx, calls.window.end)
	defer cancel()
	var writers sync.WaitGroup
	for i := range conns {
		client, err := c.dialCoordd(ctx, rotate(c.members, i))
		if err != nil {
			return nil, err
		}
		for j := range writersPerConn {
			key := fmt.Sprint(keyPrefix, i, "/", j)
			writers.Go(func() {
				for running.Err() == nil {
					calls.call(ctx, time.Now(), func(ctx context.Context) error { return client.put(ctx, key, value) })
				}
			})
		}
	}
	for sleep(running, compactionPeriod) {
		if r, err := c.admin.Get(running, clockKey); err == nil {
			_, _ = c.admin.Compact(running, r.Header.Revision) // the next compaction makes up for a failure
		}
	}
	writers.Wait()
	return calls.figures(), nil
}
