package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/tests/bench/internal/host"
)

// limit bounds one measurement.
const limit = 5 * time.Minute

// measure starts a server, and measures a row with it.
func (s system) measure(ctx context.Context, dir string, r row, size int) (_ cost, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	addresses, err := host.FreeAddresses(2)
	if err != nil {
		return cost{}, err
	}
	data, clients, peers := filepath.Join(dir, "data"), "http://"+addresses[0], "http://"+addresses[1]
	cmd := exec.CommandContext(ctx, s.program, "--name=m", "--data-dir="+data, "--unsafe-no-fsync", "--log-level=error",
		"--listen-client-urls="+clients, "--advertise-client-urls="+clients,
		"--listen-peer-urls="+peers, "--initial-advertise-peer-urls="+peers, "--initial-cluster=m="+peers)
	var logged bytes.Buffer
	cmd.Stderr = &logged
	if err := cmd.Start(); err != nil {
		return cost{}, err
	}
	defer func() {
		cancel()
		_ = cmd.Wait() // it was killed
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, &logged)
		}
		err = errors.Join(err, os.RemoveAll(data))
	}()
	admin, err := client.New(addresses[:1])
	if err != nil {
		return cost{}, err
	}
	defer admin.Close()
	t := &trial{
		admin:   admin,
		address: addresses[0],
		dial: func() (grpc.ClientConnInterface, func() error, error) {
			conn, err := grpc.NewClient(addresses[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
			return conn, conn.Close, err
		},
		cpu:     func() time.Duration { return host.ThreadTime(cmd.Process.Pid) },
		connect: s.connect,
	}
	return t.measure(ctx, r, size, r.repeats)
}
