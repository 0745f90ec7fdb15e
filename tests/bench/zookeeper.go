package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/coordd/coordd/tests/bench/internal/host"
)

const zooKeeperJar = "/usr/share/java/zookeeper.jar"

func provideZooKeeper(ctx context.Context) (system, error) {
	java, err := exec.LookPath("java")
	if _, jarErr := os.Stat(zooKeeperJar); err != nil || jarErr != nil {
		return system{}, host.MissingError(`on Debian, install it with "apt-get install default-jre-headless libzookeeper-java"`)
	}
	version, err := host.Output(ctx, "", java, "-cp", zooKeeperJar, "org.apache.zookeeper.version.VersionInfoMain")
	return system{
		title: "ZooKeeper", version: "ZooKeeper " + host.VersionNumber.FindString(version), program: java, java: true,
		dial: dialZooKeeper, configure: configureZooKeeper,
		// ZooKeeper has no linearizable reads, ranges or leases, and its watches and locks differ.
		only: []string{"put-1", "put-64", "put-512", "sget-64", "failover", "failover-one", "rolling", "kills"},
		ask: func(ctx context.Context, m *member) error {
			_, err := zooKeeperMode(ctx, m)
			return err
		},
		leads: func(ctx context.Context, m *member) bool {
			mode, _ := zooKeeperMode(ctx, m) // empty after an error
			return mode == "leader" || mode == "standalone"
		},
	}, err
}

// configureZooKeeper uses the timeouts of ZooKeeper's sample configuration.
func configureZooKeeper(_ *run, c *cluster) error {
	common := "tickTime=2000\ninitLimit=10\nsyncLimit=5\nmaxClientCnxns=0\nadmin.enableServer=false\nclientPortAddress=127.0.0.1\n"
	for i := range c.nodes {
		quorum, err1 := c.reserve()
		election, err2 := c.reserve()
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		common += fmt.Sprintf("server.%d=%s:%s\n", i+1, quorum, port(election))
	}
	for i, m := range c.nodes {
		file := filepath.Join(m.dir, "zoo.cfg")
		if err := errors.Join(
			os.Mkdir(m.dir, 0o700),
			os.WriteFile(filepath.Join(m.dir, "myid"), fmt.Append(nil, i+1), 0o600),
			os.WriteFile(file, fmt.Appendf(nil, "%sdataDir=%s\nclientPort=%s\n", common, m.dir, port(m.address)), 0o600),
		); err != nil {
			return err
		}
		// Without the first option, a killed Java process leaves a file behind.
		m.args = []string{"-XX:+PerfDisableSharedMem", "-Xmx1g", "-cp", zooKeeperJar, "org.apache.zookeeper.server.quorum.QuorumPeerMain", file}
	}
	return nil
}

func port(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }

// zooKeeperMode returns the role of a member that serves.
func zooKeeperMode(ctx context.Context, m *member) (string, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", m.address)
	if err != nil {
		return "", err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(2 * time.Second)); err != nil {
		return "", err
	}
	if _, err := io.WriteString(c, "srvr"); err != nil {
		return "", err
	}
	answer, err := io.ReadAll(c)
	for line := range strings.Lines(string(answer)) {
		if mode, ok := strings.CutPrefix(line, "Mode: "); ok {
			return strings.TrimSpace(mode), nil
		}
	}
	return "", errors.Join(err, fmt.Errorf("the status is %q", answer))
}

// warmUp makes Java compile the paths of writes and reads, if that is due. It has the workers and conns
// of put-512.
func (t *trial) warmUp(ctx context.Context) error {
	if t.cold == 0 {
		return nil
	}
	fmt.Fprintf(t.log, "warming up %s for %v\n", t.system.name, t.cold)
	o := *t.options
	o.time, o.profiles = t.cold, ""
	warm := &trial{run: &run{options: &o, log: t.log}, cluster: t.cluster, name: "warm-up", value: t.value}
	defer warm.closeConns()
	_, err := drive(ctx, warm, load[conn]{workers: 512, conns: 16, op: func(ctx context.Context, c conn, _, i int) error {
		if i%4 == 3 {
			_, err := c.get(ctx, anyKey(), true)
			return err
		}
		return c.put(ctx, anyKey(), t.value)
	}})
	t.cold = 0
	return errors.Join(err, t.settle(ctx))
}

// settle waits up to five seconds until the members are idle, so that Java's compiler and ZooKeeper's
// snapshots take no time from the next trial.
func (c *cluster) settle(ctx context.Context) error {
	const step = 200 * time.Millisecond
	var before time.Duration
	for range 25 {
		u, err := c.usage()
		if err != nil || u.servers-before <= step/10 {
			return err
		}
		before = u.servers
		if err := sleep(ctx, step); err != nil {
			return err
		}
	}
	return nil
}
