package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// cluster is the members of one system on the loopback interface.
type cluster struct {
	system    *system
	top       string // directory of all members
	elsewhere string // directory of a member outside of top, or ""
	nodes     []*member
	appTLS    *tls.Config   // of the workloads, or nil
	marks     []io.Closer   // reserve the ports
	cold      time.Duration // duration of the warm-up that is due
	loaded    int           // number of keys that preload has written
}

// startCluster starts a new cluster and waits until it has all its features.
func (r *run) startCluster(ctx context.Context, s *system) (_ *cluster, err error) {
	c := &cluster{system: s}
	if c.top, err = os.MkdirTemp(r.scratch, "cluster-"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			c.remove()
		}
	}()
	for i := range r.members {
		m := &member{name: fmt.Sprintf("m%d", i+1), program: s.program, abort: r.abort}
		m.dir = filepath.Join(c.top, m.name)
		if m.address, err = c.reserve(); err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, m)
	}
	if err := s.configure(r, c); err != nil {
		return nil, err
	}
	if err := c.start(ctx, c.nodes...); err != nil {
		return nil, err
	}
	if s.pages {
		err = await(ctx, func() error { return c.checkLevel(ctx) })
	}
	return c, err
}

// reserve returns an address that stays free while its member is down. Like package testport, it
// holds the UDP port with the same number, below the range from which the kernel chooses.
func (c *cluster) reserve() (string, error) {
	var err error
	for range 1000 {
		address := fmt.Sprintf("127.0.0.1:%d", 12000+rand.IntN(20000))
		var mark, probe io.Closer
		if mark, err = net.ListenPacket("udp", address); err != nil {
			continue
		}
		c.marks = append(c.marks, mark)
		if probe, err = net.Listen("tcp", address); err == nil {
			return address, probe.Close()
		}
	}
	return "", fmt.Errorf("cannot find a free port: %w", err)
}

// start starts members that are down, and waits until they serve.
func (c *cluster) start(ctx context.Context, members ...*member) error {
	for _, m := range members {
		if err := m.start(); err != nil {
			return err
		}
	}
	return c.awaitServing(ctx, members...)
}

func (c *cluster) awaitServing(ctx context.Context, members ...*member) error {
	for _, m := range members {
		if err := await(ctx, func() error { return c.system.ask(ctx, m) }); err != nil {
			return fmt.Errorf("member %s does not serve: %w\n%s", m.name, err, m.logEnd())
		}
	}
	return nil
}

// end sends a signal to all members at once, and waits for their end.
func (c *cluster) end(ctx context.Context, s syscall.Signal) error {
	for _, m := range c.nodes {
		m.signal(s)
	}
	var err error
	for _, m := range c.nodes {
		err = errors.Join(err, m.wait(ctx))
	}
	return err
}

// remove kills the members and deletes their data.
func (c *cluster) remove() {
	_ = c.end(context.Background(), syscall.SIGKILL) // there is no stronger signal
	for _, mark := range c.marks {
		_ = mark.Close() // nothing was sent
	}
	_ = os.RemoveAll(c.top) // the run tries again at its end
	_ = os.RemoveAll(c.elsewhere)
}

// leader waits until a member is the leader, and returns it.
func (c *cluster) leader(ctx context.Context) (leader *member, err error) {
	err = await(ctx, func() error {
		for _, leader = range c.nodes {
			if leader.cmd != nil && c.system.leads(ctx, leader) {
				return nil
			}
		}
		return errors.New("no member is the leader")
	})
	return leader, err
}

func addresses(members []*member) []string {
	var all []string
	for _, m := range members {
		all = append(all, m.address)
	}
	return all
}
