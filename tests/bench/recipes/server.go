package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/coordd/coordd/client"
)

// limit bounds one measurement.
const limit = 5 * time.Minute

// measure starts a server, and measures a row with it.
func (s system) measure(ctx context.Context, dir string, r row, size int) (_ cost, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	addresses, err := freeAddresses(2)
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
		cpu:     func() time.Duration { return cpuTime(cmd.Process.Pid) },
		connect: s.connect,
	}
	return t.measure(ctx, r, size, r.repeats)
}

// freeAddresses returns different addresses on which nobody listens.
func freeAddresses(n int) (addresses []string, _ error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		addresses = append(addresses, l.Addr().String())
	}
	return addresses, nil
}

// cpuTime returns the CPU time of the threads of a process. The figures of the whole process have steps of 10 ms,
// which is more than many operations need.
func cpuTime(pid int) (sum time.Duration) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid)) // the pattern is valid
	for _, file := range files {
		text, _ := os.ReadFile(file) // the thread may have ended
		var used time.Duration
		if _, err := fmt.Sscan(string(text), &used); err == nil {
			sum += used
		}
	}
	return sum
}
