package main

import (
	"context"
	"errors"
	"time"
)

// trickleInterval is the time between the starts of two puts of the workload trickle.
const trickleInterval = 100 * time.Millisecond

// trickle measures what a nearly idle member uses. The processor time and the written bytes are means of the members.
func trickle(ctx context.Context, t *trial) (figures, error) {
	tick := time.NewTicker(trickleInterval)
	defer tick.Stop()
	var before, after resources
	f, err := drive(ctx, t, load[conn]{
		workers: 1, conns: 1, op: t.putAny,
		pace: func(context.Context) { <-tick.C },
		beside: func(ctx context.Context) error {
			var err1, err2 error
			before, err1 = t.usage()
			err := sleep(ctx, t.time)
			after, err2 = t.usage()
			return errors.Join(err, err1, err2)
		},
	})
	if err != nil {
		return nil, err
	}
	memberSeconds := t.time.Seconds() * float64(len(t.nodes))
	f[memberCPU] = ms(after.servers-before.servers) / memberSeconds
	f[memberDisk] = float64(after.written-before.written) / 1000 / memberSeconds
	return f, nil
}

// rest measures what a member uses without any load. The CPU time is the mean of the members.
func rest(ctx context.Context, t *trial) (figures, error) {
	if err := sleep(ctx, t.time/5); err != nil { // the members finish their start
		return nil, err
	}
	before, err1 := t.usage()
	err := sleep(ctx, t.time)
	after, err2 := t.usage()
	return figures{
		memory:    after.megabytes,
		resident:  after.resident,
		memberCPU: ms(after.servers-before.servers) / t.time.Seconds() / float64(len(t.nodes)),
	}, errors.Join(err, err1, err2)
}
