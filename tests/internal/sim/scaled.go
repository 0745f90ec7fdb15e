package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/pace"
	"github.com/coordd/coordd/server"
)

// scales reports whether a seed scales the limits of bulk work down. It draws no random number, and its modulus differs
// from those of the other choices, so it meets all of them.
func scales(seed uint64) bool { return seed%7 == 1 || seed%7 == 4 }

// scaleDown makes a data file of some kilobytes behave like one of gigabytes that is not in the page cache.
func (c *cluster) scaleDown(o *backend.Options) {
	l := pace.DefaultLimits()
	l.ManyHeld, l.ColdFile, l.FreelistFrom, l.PastHash = 32<<10, 16<<10, 16<<10, 96<<10
	l.MaxCopied, l.MaxRemoved, l.FirstRows, l.KnownFlushes = 8<<10, 16<<10, 4, 4
	o.Limits = l
	o.PageFaults = func() int64 { return c.now().Milliseconds() }
	o.OnFetch = func() { c.reached(coldFetch) }
	commit := o.CommitBy
	o.CommitBy = func(write func() error) error {
		time.Sleep(2 * time.Millisecond) // a pause is never longer than the commits before it
		return commit(write)
	}
}

// delayFlushes makes every eighth fsync of this life slower than usual, as bulk work on the same disk would.
func (m *member) delayFlushes() {
	var flushes atomic.Int64
	m.plan.Add(simfs.Fault{Op: simfs.OpSync, Hook: func(simfs.Op, string) {
		if flushes.Add(1)%8 == 0 {
			time.Sleep(m.c.shape.slowDisk + 5*time.Millisecond)
		}
	}})
}

// readSlowly keeps snapshots open, as slow backups do, until the workload ends.
func (c *cluster) readSlowly() {
	rng := rand.New(rand.NewPCG(c.seed, 71000))
	for c.stop.Err() == nil {
		pause(c.stop, time.Duration(rng.Int64N(int64(time.Second))))
		_, n, life := c.pick(rng)
		if n == nil {
			continue
		}
		ctx, cancel := within(c.stop, life, time.Duration(rng.Int64N(int64(2*time.Second))))
		if image, err := n.Snapshot(ctx); err == nil {
			select {
			case <-ctx.Done():
			case <-n.Done():
			}
			_ = image.Close() // only read
		}
		cancel()
	}
}

// checkCompactions checks that each member ends its last compaction, although nobody waits for that.
func (c *cluster) checkCompactions() {
	deadline := c.now() + recovery
	for _, m := range c.all() {
		for n, life := m.live(); n != nil; n, life = m.live() {
			err := compactionEnded(life, n, filepath.Join(m.dir, "compacted.db"))
			if err == nil {
				break
			}
			if c.now() > deadline {
				c.violate("the last compaction of %s does not end: %v", m.name, err)
				return
			}
			pause(life, time.Second)
		}
	}
}

// compactionEnded returns an error unless the data file of n records the end of its last compaction. It copies the
// file to path.
func compactionEnded(ctx context.Context, n *server.Node, path string) error {
	image, err := n.Snapshot(ctx)
	if err != nil {
		return err
	}
	var data bytes.Buffer
	_, err = image.WriteTo(&data)
	if err := errors.Join(err, image.Close(), os.WriteFile(path, data.Bytes(), 0o600)); err != nil {
		return err
	}
	b, err := backend.Open(path, backend.Options{ReadOnly: true, TablesOnly: true})
	if err != nil {
		return err
	}
	scheduled, _ := b.Get(backend.BucketMeta, []byte(backend.MetaScheduledCompactRev))
	if finished, _ := b.Get(backend.BucketMeta, []byte(backend.MetaFinishedCompactRev)); !bytes.Equal(scheduled, finished) {
		err = fmt.Errorf("revision %x is scheduled, and %x is finished", scheduled, finished)
	}
	return errors.Join(err, b.Close())
}
