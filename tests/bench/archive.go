package main

import (
	"context"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

// archiving is the name of the system that is this checkout with an archive in a directory.
const archiving = "archiving"

// Names of the figures of kubeReplay.
const (
	replaySpeed = "speed of the replay, as a multiple of the writes'"
	archiveSize = "size of the archive, MB"
)

func (c *cluster) archive() string { return filepath.Join(c.top, "archive") }

func configureArchive(r *run, c *cluster) error {
	err := configureFlags(r, c)
	for _, m := range c.nodes {
		m.args = append(m.args, "--backup-url", c.archive())
	}
	return err
}

// kubeReplay runs kube-busy, and then verifies the archive. That replays all writes, also those that have filled the
// store, and loads every snapshot. So a restore is faster.
func kubeReplay(ctx context.Context, t *trial) (figures, error) {
	if t.system.server != archiving {
		return nil, fmt.Errorf("kube-replay needs -systems %s", archiving)
	}
	began := time.Now()
	f, err := kubeBusy(busyMix)(ctx, t)
	written := time.Since(began)
	if err != nil {
		return nil, err
	}
	if err := t.end(ctx, syscall.SIGTERM); err != nil {
		return nil, err
	}
	began = time.Now()
	verify := exec.CommandContext(ctx, t.system.program, "backup", "verify", t.archive())
	if out, err := verify.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("backup verify: %w\n%s", err, out)
	}
	f[replaySpeed] = written.Seconds() / time.Since(began).Seconds()
	return f, filepath.WalkDir(t.archive(), func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err == nil {
			f[archiveSize] += float64(info.Size()) / 1e6
		}
		return err
	})
}
