package programs

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/clock"
)

const (
	// pace is the time between two writes of a holder, and between two attempts of a program.
	pace = 500 * time.Millisecond
	// callTimeout limits a write. During the outage, a holder looks for a loss only this often.
	callTimeout = 5 * time.Second
	// turn is the number of writes after which a holder in the restored cluster lets the next program have the claim.
	turn = 2
)

// program competes for one claim. Only its own goroutine uses it.
type program struct {
	s     *Scenario
	kind  *kind
	name  string
	first bool // it hands its claim over before the disaster

	handedOver bool
	resumed    bool // it has had its turn in the restored cluster
}

// asks waits until the program wants the claim, and reports false if it will not want it again.
func (p *program) asks(ctx context.Context) bool {
	if p.handedOver {
		select {
		case <-p.s.restored:
		case <-ctx.Done():
		}
	}
	return !p.resumed && ctx.Err() == nil
}

// work makes fenced writes. It returns nil when the program wants to release the claim, and the cause of held when
// that ends.
func (p *program) work(held context.Context, f fence) error {
	t := &tenure{
		fence:   f,
		claim:   p.kind.name,
		limit:   p.kind.limit,
		program: p.name,
		begin:   time.Now(),
	}
	var release <-chan struct{}
	if p.first && !p.handedOver {
		release = p.s.release
	}
	for writes := 0; held.Err() == nil; {
		if p.s.write(t) {
			writes++
		}
		if writes == turn {
			p.resumed = true
			return nil
		}
		select {
		case <-release:
			p.handedOver = true
			return nil
		case <-held.Done():
		case <-time.After(pace):
		}
	}
	return context.Cause(held)
}

// write makes one fenced write. It reports whether the write has passed, with a token of the restored cluster.
func (s *Scenario) write(t *tenure) bool {
	ctx, cancel := context.WithTimeout(s.ctx, callTimeout)
	defer cancel()
	a, err := t.write(ctx, t.claim+".result")
	return err == nil && a.passed && s.ledger.record(t, a)
}

// retry calls f until it succeeds or ctx ends.
func retry(ctx context.Context, f func() error) {
	for f() != nil && clock.Sleep(ctx, pace) == nil {
	}
}

// nativeFence returns the fence of a condition of package client.
func nativeFence(c *client.Client, token int64, holds client.Cmp) fence {
	return fence{token, func(ctx context.Context, key string) (answer, error) {
		r, err := c.Txn(ctx).If(holds).Then(client.OpPut(key, "")).Commit()
		return answer{r.GetSucceeded(), r.GetHeader().GetClusterId(), r.GetHeader().GetRevision()}, err
	}}
}

// etcdFence returns the fence of a condition of etcd's client.
func etcdFence(c *clientv3.Client, token int64, holds clientv3.Cmp) fence {
	return fence{token, func(ctx context.Context, key string) (answer, error) {
		r, err := c.Txn(ctx).If(holds).Then(clientv3.OpPut(key, "")).Commit()
		if err != nil {
			return answer{}, err
		}
		return answer{r.Succeeded, r.Header.ClusterId, r.Header.Revision}, nil
	}}
}
