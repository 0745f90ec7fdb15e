package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/tests/bench/internal/host"
	"github.com/coordd/coordd/tests/faults"
)

// waitLimit bounds the waits before and after the window.
const waitLimit = time.Minute

// cluster is the members of a trial.
type cluster struct {
	members []*member        // after start, the first one is the leader
	tls     *tls.Config      // nil without TLS and authentication
	admin   *clientv3.Client // knows only the bystander
}

func newCluster(s scenario, logs string) *cluster {
	c, scheme := &cluster{}, "http://"
	if s.tls {
		scheme = "https://"
	}
	for i := range s.members {
		m := &member{name: fmt.Sprint("m", i+1), ip: fmt.Sprint(subnet, i+1)}
		m.clientURL, m.peerURL = scheme+m.ip+":"+clientPort, scheme+m.ip+":"+peerPort
		m.log = filepath.Join(cmp.Or(logs, sandboxDir), m.name+".log")
		if s.fault == slowFlush {
			m.disk = &faults.Disk{}
		}
		c.members = append(c.members, m)
	}
	return c
}

// start starts the members, and waits until they have a leader and all their features.
func (c *cluster) start(ctx context.Context, program string, s scenario, abort func(error)) (err error) {
	if err := buildSandbox(ctx, c.members); err != nil {
		return err
	}
	var flags, peers []string
	if s.tls {
		if c.tls, flags, err = writeCertificate(c.members); err != nil {
			return err
		}
	}
	if s.refuse {
		flags = append(flags, "--refuse-when-slow")
	}
	for _, m := range c.members {
		peers = append(peers, m.name+"="+m.peerURL)
	}
	flags = append(flags, "--initial-cluster", strings.Join(peers, ","))
	for _, m := range c.members {
		if err := m.start(program, flags, abort); err != nil {
			return err
		}
	}
	first, err := c.awaitLeader(ctx)
	if err != nil {
		return err
	}
	c.members = rotate(c.members, first)
	if s.tls {
		if err := c.enableAuth(ctx); err != nil {
			return fmt.Errorf("cannot enable authentication: %w", err)
		}
	}
	c.admin, err = c.etcdClient(ctx, rootUser, c.bystander())
	return err
}

func (c *cluster) stop() {
	for _, m := range c.members {
		m.kill()
	}
}

func (c *cluster) bystander() *member { return c.members[2] }

// awaitLeader repeats findLeader until it succeeds.
func (c *cluster) awaitLeader(ctx context.Context) (int, error) {
	for deadline := time.Now().Add(waitLimit); ; {
		i, err := c.findLeader(ctx)
		if err == nil || time.Now().After(deadline) || !sleep(ctx, 250*time.Millisecond) {
			return i, err
		}
	}
}

// findLeader returns the index of the leader, or an error if a member is not ready.
func (c *cluster) findLeader(ctx context.Context) (int, error) {
	found := -1
	for i, m := range c.members {
		switch v, err := m.metrics(ctx); {
		case err != nil:
			return 0, err
		case v[changesMetric] == 0 || v[levelMetric] != v[maxLevelMetric]:
			return 0, fmt.Errorf("member %s lacks a leader or its highest format level", m.name)
		case v[leadsMetric] == 1:
			found = i
		}
	}
	if found < 0 {
		return 0, errors.New("no member is the leader")
	}
	return found, nil
}

// Errors of trials that have not measured their scenario.
var (
	errTooBusy     = errors.New("the machine may be too busy")
	errLeaderMoved = fmt.Errorf("the leader changed before the fault; %w", errTooBusy)
	errLateFault   = fmt.Errorf("the measured time ended before the fault was in place; %w", errTooBusy)
)

// checkRoles returns an error if the first member is no longer the leader.
func (c *cluster) checkRoles(ctx context.Context) error {
	v, err := c.members[0].metrics(ctx)
	if err == nil && v[leadsMetric] != 1 {
		return errLeaderMoved
	}
	return err
}

// counters are figures of the cluster and the machine that only grow.
type counters struct{ term, leaderChanges, idleTicks, ticks float64 }

func (c *cluster) counters(ctx context.Context) (n counters, err error) {
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	status, err := c.admin.Status(ctx, c.bystander().clientURL)
	if err != nil {
		return n, fmt.Errorf("cannot read the term: %w", err)
	}
	values, err := c.bystander().metrics(ctx)
	if err != nil {
		return n, err
	}
	n.term, n.leaderChanges = float64(status.RaftTerm), values[changesMetric]
	n.idleTicks, n.ticks, err = host.Ticks()
	return n, err
}

func (c *cluster) processorTime() (total time.Duration, err error) {
	for _, m := range c.members {
		used, err := host.ProcessorTime(m.process.Pid)
		if err != nil {
			return 0, err
		}
		total += used
	}
	return total, nil
}

// rotate returns the members in a ring that starts at index n.
func rotate(members []*member, n int) []*member {
	n %= len(members)
	return slices.Concat(members[n:], members[:n])
}

func clientURLs(members []*member) (urls []string) {
	for _, m := range members {
		urls = append(urls, m.clientURL)
	}
	return urls
}
