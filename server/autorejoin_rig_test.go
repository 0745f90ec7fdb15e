package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/raftnode"
)

// virtually runs a parallel subtest in virtual time.
func virtually(t *testing.T, name string, test func(t *testing.T)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, test)
	})
}

// alter replaces the content of a file.
func alter(t *testing.T, path string, change func([]byte) []byte) {
	t.Helper()
	must.OK(t, os.WriteFile(path, change(must.Get(os.ReadFile(path))(t)), 0o600))
}

func flipAt(offset int) func([]byte) []byte {
	return func(b []byte) []byte { b[offset] ^= 1; return b }
}

// segments returns the segments of the WAL of member i.
func (c *cluster) segments(i int) []string {
	return must.Get(filepath.Glob(filepath.Join(c.cfgs[i].dir().WALDir(), "*.wal")))(c.t)
}

// harmWAL changes a bit in the first record of member i, which must have stopped.
func (c *cluster) harmWAL(i int) { alter(c.t, c.segments(i)[0], flipAt(512+24)) }

// harmData cuts the data file of member i, which must have stopped.
func (c *cluster) harmData(i int) { must.OK(c.t, os.Truncate(c.cfgs[i].dir().Data(), 9000)) }

// files returns the checksums of the WAL and the data file of member i by their paths, with those of old files.
func (c *cluster) files(i int) map[string]uint32 {
	all, d := map[string]uint32{}, c.cfgs[i].dir()
	for _, pattern := range []string{d.Data(), d.Data() + ".damaged", filepath.Join(d.WALDir(), "*.wal*")} {
		for _, path := range must.Get(filepath.Glob(pattern))(c.t) {
			// Opening the WAL removes a segment that was only prepared.
			if b := must.Get(os.ReadFile(path))(c.t); len(b) == 0 || len(bytes.Trim(b, "\x00")) > 0 {
				all[path] = crc32.ChecksumIEEE(b)
			}
		}
	}
	return all
}

// oldFiles returns the directories in which member i keeps its old files.
func (c *cluster) oldFiles(i int) datadir.OldSet {
	d := c.cfgs[i].dir()
	d.FS = nil // the faults that a test injects are for the member
	return d.OldFiles()
}

// admit lets the damaged member i get its new id and files, and stops it before it has caught up.
func (c *cluster) admit(i int) {
	c.listen(i)
	cfg := c.cfgs[i].withDefaults().withNetwork()
	cfg.UnsafeNoFsync = true
	opened(c.t, cfg)
	must.OK(c.t, cfg.network.relays[0].Close())
	c.cfgs[i].PeerListeners = nil
}

// roles returns the members that member i knows, by their ids.
func (c *cluster) roles(i int) map[uint64]string {
	all := map[uint64]string{}
	for _, m := range c.nodes[i].data.Members().Members() {
		all[uint64(m.ID)] = fmt.Sprint(m.PeerURLs, m.IsLearner, m.AutoPromote, m.IsReplica)
	}
	return all
}

// retire waits until member i has stored its identity, and stops it. It returns its id, and the members.
func (c *cluster) retire(i int) (id uint64, roles map[uint64]string) {
	time.Sleep(2 * c.nodes[i].ElectionTimeout())
	id, roles = c.nodes[i].ID(), c.roles(i)
	c.stop(i)
	return id, roles
}

// autoRejoined checks that member i has the place of the member old among the members before, and serves the key k.
func (c *cluster) autoRejoined(i int, old uint64, before map[uint64]string) {
	c.t.Helper()
	c.ready(c.nodes[i])
	want := maps.Clone(before)
	want[c.nodes[i].ID()] = before[old]
	delete(want, old)
	c.eventually("the members are as before, with a new id", func() error {
		if got := c.roles(i); !maps.Equal(got, want) {
			return fmt.Errorf("got %v, want %v", got, want)
		}
		return nil
	})
	if !c.nodes[i].IsLearner() || c.nodes[i].IsReplica() {
		c.has(i, "k")
	}
}

// stays checks that member i does not open, for a reason with the given text, and that its files and the members
// remain. It reports whether the member has waited.
func (c *cluster) stays(i int, reason string) (waited bool) {
	c.t.Helper()
	witness := slices.IndexFunc(c.nodes, func(n *Node) bool { return n != nil })
	var roles map[uint64]string
	if witness >= 0 {
		roles = c.roles(witness)
	}
	files := c.files(i)
	c.listen(i)
	n, err := Open(within(c.t, 5*time.Second), c.cfgs[i])
	c.cfgs[i].PeerListeners = nil
	if err == nil {
		n.Close()
		c.t.Fatal("the member has opened")
	}
	if !strings.Contains(err.Error(), reason) {
		c.t.Errorf("the error lacks %q: %v", reason, err)
	}
	if advice.Has(err, advice.DamagedAndRemoved) != strings.Contains(err.Error(), "permanently removed") {
		c.t.Errorf("the kind and the text of the error disagree about a removal: %v", err)
	}
	if text := err.Error(); strings.Contains(text, "damaged before") && strings.Contains(text, "add it again") {
		c.t.Errorf("the error gives two instructions: %v", err)
	}
	if now := c.files(i); !maps.Equal(now, files) {
		c.t.Errorf("the files were %v, and are %v", files, now)
	}
	if witness >= 0 && !maps.Equal(c.roles(witness), roles) {
		c.t.Errorf("the members were %v, and are %v", roles, c.roles(witness))
	}
	return errors.Is(err, context.DeadlineExceeded)
}

// written returns a running cluster of n members with the key k.
func written(t *testing.T, n int) *cluster {
	c := newCluster(t, n)
	for i := range c.cfgs {
		c.cfgs[i].SegmentBytes, c.cfgs[i].SnapshotCount, c.cfgs[i].CatchUpEntries = 64<<10, 1<<20, raftnode.NoCatchUp
	}
	c.run().write(0, "k")
	testbed.Applied(t, c.nodes...)
	return c
}
