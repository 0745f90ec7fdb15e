package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/tests/bench/internal/host"
)

const (
	// limit bounds one measurement.
	limit = 5 * time.Minute
	// settleTime is the time after a job that still counts, because a proxy may have put off some of its work.
	settleTime = 500 * time.Millisecond
)

// cost is the CPU time of a job.
type cost struct{ proxy, member time.Duration }

// trial is one measurement. After its first failure, ctx ends, and so all further calls fail.
type trial struct {
	ctx  context.Context
	fail context.CancelCauseFunc
	// direct is a client of the member, and proxied has clients of the proxy.
	direct  *clientv3.Client
	proxied []*clientv3.Client
}

// measure starts a member and a proxy of a program, and runs the job of a row with the size n.
func measure(ctx context.Context, program, data string, r row, n int) (_ cost, err error) {
	addresses, err := host.FreeAddresses(3)
	if err != nil {
		return cost{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	t := new(trial)
	t.ctx, t.fail = context.WithCancelCause(ctx)
	clients, peers := "http://"+addresses[0], "http://"+addresses[1]
	member := exec.CommandContext(ctx, program, "--name=m", "--data-dir="+data, "--unsafe-no-fsync", "--log-level=error",
		"--listen-client-urls="+clients, "--advertise-client-urls="+clients,
		"--listen-peer-urls="+peers, "--initial-advertise-peer-urls="+peers, "--initial-cluster=m="+peers)
	proxy := exec.CommandContext(ctx, program, "grpc-proxy", "start", "--data-dir="+data,
		"--endpoints="+addresses[0], "--listen-addr="+addresses[2], "--advertise-client-url="+addresses[2])
	defer func() { err = errors.Join(err, os.RemoveAll(data)) }()
	start := func(cmd *exec.Cmd, address string) (stop func()) {
		var logged bytes.Buffer
		cmd.Stderr = &logged
		t.check(cmd.Start())
		t.await(address)
		return func() {
			cancel()
			_ = cmd.Wait() // it was killed
			if err != nil {
				err = fmt.Errorf("%w\n%s", err, &logged)
			}
		}
	}
	defer start(member, addresses[0])()
	defer start(proxy, addresses[2])()
	if t.ctx.Err() != nil {
		return cost{}, context.Cause(t.ctx)
	}
	if t.direct, err = connect(t.ctx, addresses[0]); err != nil {
		return cost{}, err
	}
	defer t.direct.Close()
	for range r.clients {
		c, err := connect(t.ctx, addresses[2])
		if err != nil {
			return cost{}, err
		}
		defer c.Close()
		t.proxied = append(t.proxied, c)
	}
	job := r.prepare(t, n)
	before := cost{host.ThreadTime(proxy.Process.Pid), host.ThreadTime(member.Process.Pid)}
	job()
	t.check(clock.Sleep(t.ctx, settleTime))
	return cost{
		proxy:  host.ThreadTime(proxy.Process.Pid) - before.proxy,
		member: host.ThreadTime(member.Process.Pid) - before.member,
	}, context.Cause(t.ctx)
}

// connect returns a client with a connection of its own.
func connect(ctx context.Context, address string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: []string{address}, Context: ctx, Logger: zap.NewNop()})
}

// await waits until a server answers a read.
func (t *trial) await(address string) {
	for clock.Sleep(t.ctx, 50*time.Millisecond) == nil {
		c, err := connect(t.ctx, address)
		if !t.check(err) {
			return
		}
		ctx, cancel := context.WithTimeout(t.ctx, 300*time.Millisecond)
		_, err = c.Get(ctx, "ready")
		cancel()
		_ = c.Close() // nothing depends on it
		if err == nil {
			return
		}
	}
}

// check reports whether err is nil, and ends the trial otherwise.
func (t *trial) check(err error) bool {
	if err != nil {
		t.fail(err)
	}
	return err == nil
}

// each calls step with the numbers below n, which it deals out to the clients of the proxy.
func (t *trial) each(n int, step func(c *clientv3.Client, i int) error) {
	var wg sync.WaitGroup
	for first, c := range t.proxied {
		wg.Go(func() {
			for i := first; i < n && t.ctx.Err() == nil; i += len(t.proxied) {
				t.check(step(c, i))
			}
		})
	}
	wg.Wait()
}
