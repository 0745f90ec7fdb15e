package main

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sys/unix"
)

func snapshot(ctx context.Context, t *trial) (figures, error) {
	if err := t.preload(ctx, t.keys); err != nil {
		return nil, err
	}
	leader, err := t.leader(ctx)
	if err != nil {
		return nil, err
	}
	c, err := dial[v3Conn](t, leader)
	if err != nil {
		return nil, err
	}
	before, err := t.usage()
	if err != nil {
		return nil, err
	}
	begin := time.Now()
	stream, err := c.snapshot(ctx)
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	n, err := io.Copy(io.Discard, stream)
	if err != nil {
		return nil, err
	}
	elapsed := time.Since(begin)
	after, err := t.usage()
	return figures{
		duration: ms(elapsed), "size, MB": float64(n) / (1 << 20), memory: after.megabytes,
		"CPU of members, ms": ms(after.servers - before.servers),
	}, err
}

func defragment(ctx context.Context, leader *clientv3.Client) error {
	_, err := leader.Defragment(ctx, leader.Endpoints()[0])
	return err
}

func compact(ctx context.Context, leader *clientv3.Client) error {
	r, err := leader.Get(ctx, "revision")
	if err == nil {
		_, err = leader.Compact(ctx, r.Header.Revision, clientv3.WithCompactPhysical())
	}
	return err
}

// disturbed measures slow puts while a task runs once. Each key has two revisions at its start.
func disturbed(task func(ctx context.Context, leader *clientv3.Client) error) runner {
	return func(ctx context.Context, t *trial) (figures, error) {
		if err := errors.Join(t.preload(ctx, t.keys), t.preload(ctx, t.keys)); err != nil {
			return nil, err
		}
		leader, err := t.leader(ctx)
		if err != nil {
			return nil, err
		}
		admin, err := newEtcdClient([]string{leader.address})
		if err != nil {
			return nil, err
		}
		defer admin.Close()
		var elapsed time.Duration
		f, err := drive(ctx, t, load[conn]{
			workers: 8, conns: 8, op: t.putAny,
			pace: func(context.Context) { time.Sleep(5 * time.Millisecond) },
			beside: func(ctx context.Context) error {
				begin := time.Now()
				err := task(ctx, admin)
				elapsed = time.Since(begin)
				return errors.Join(err, sleep(ctx, t.time/4)) // puts that the task has delayed still count
			},
		})
		if err != nil {
			return nil, err
		}
		f[duration] = ms(elapsed)
		for _, paced := range []string{rate, serverCPU, generatorCPU} {
			delete(f, paced)
		}
		return f, nil
	}
}

// restart ends all members with a signal, and measures the time from their start until each has
// answered a linearizable read.
func restart(signal syscall.Signal, cold bool) runner {
	return func(ctx context.Context, t *trial) (figures, error) {
		if err := errors.Join(t.preload(ctx, t.keys), sleep(ctx, t.time/2)); err != nil {
			return nil, err
		}
		t.closeConns()
		before, err := t.usage()
		if err != nil {
			return nil, err
		}
		begin := time.Now()
		if err := t.end(ctx, signal); err != nil {
			return nil, err
		}
		stopped := time.Since(begin)
		size, err := visitFiles(t.top, cold)
		if err != nil {
			return nil, err
		}
		begin = time.Now()
		if err := t.start(ctx, t.nodes...); err != nil {
			return nil, err
		}
		elapsed := time.Since(begin)
		after, err := t.usage()
		if err != nil {
			return nil, err
		}
		c, err := dial[v3Conn](t, t.nodes...)
		if err != nil {
			return nil, err
		}
		n, err := c.count(ctx, prefix)
		return figures{
			duration: ms(elapsed), "time to stop, ms": ms(stopped), memory: before.megabytes,
			"memory after the restart, MB": after.megabytes, "disk per member, MB": float64(size) / (1 << 20) / float64(len(t.nodes)),
		}, expect(int(n), t.keys, err)
	}
}

// visitFiles returns the allocated bytes of all files below a directory. If evict is set, it also
// removes them from the page cache.
func visitFiles(dir string, evict bool) (size int64, err error) {
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		var stat unix.Stat_t
		if err := unix.Fstat(int(f.Fd()), &stat); err != nil {
			return err
		}
		size += stat.Blocks * 512
		if !evict {
			return nil
		}
		return errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)) // dirty pages would stay
	})
	return size, err
}
