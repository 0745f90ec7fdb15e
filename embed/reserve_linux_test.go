package embed

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testenv"
)

// fillDisk writes with many clients until all are refused.
func fillDisk(t *testing.T, nodes []*Node, key func(writer, i int) string, size int) {
	t.Helper()
	var wg sync.WaitGroup
	value := strings.Repeat("v", size)
	for w := range 60 {
		wg.Go(func() {
			var err error
			for i, lost := 0, 0; err == nil; i++ {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // for each put, since their rate depends on the machine
				_, err = nodes[w%len(nodes)].Client().Put(ctx, key(w, i), value)
				cancel()
				// On a starved machine, a follower replaces its stream to the leader, and may lose a proposal (package peer).
				if len(nodes) > 1 && errors.Is(err, errs.ErrTimeout) && lost < 2 {
					err, lost = nil, lost+1
				}
			}
			if !errors.Is(err, errs.ErrNoSpace) {
				t.Error(err)
			}
		})
	}
	if wg.Wait(); t.Failed() {
		t.FailNow()
	}
}

// compactAll compacts the history and waits until the cluster accepts writes.
func compactAll(t *testing.T, c *client.Client) {
	t.Helper()
	ctx := testContext(t)
	resp, err := c.Get(ctx, "none")
	wantNoError(t, err, "read")
	_, err = c.Compact(ctx, resp.GetHeader().GetRevision(), client.WithPhysical())
	wantNoError(t, err, "compact")
	for err = errs.ErrNoSpace; errors.Is(err, errs.ErrNoSpace); <-time.After(10 * time.Millisecond) {
		_, err = c.Put(ctx, "after", "1")
	}
	if err != nil {
		st, _ := c.Status(testContext(t), "")
		t.Fatalf("write after the compaction: %v; status: %v", err, st)
	}
}

// A burst that is larger than the disk leaves the reserve, so compaction and defragmentation work again and again.
func TestHistoryFillsDisk(t *testing.T) {
	testenv.SkipLong(t)
	if !testenv.InsideMountNamespace(t) {
		return
	}
	for _, size := range []int{1, 3} {
		network := NewNetwork()
		var cfgs []*Config
		for i := range size {
			cfg := memberConfig(t, network, testenv.SmallMount(t, 64<<20), i)
			cfg.Heartbeat, cfg.ElectionTimeout = 100*time.Millisecond, 2*time.Second
			if size == 1 {
				cfg.InitialCluster = ""
			}
			cfgs = append(cfgs, cfg)
		}
		nodes := startAll(t, cfgs)
		defer func() { // a client only says that it is closed
			for _, n := range nodes {
				wantNoError(t, n.Close(), "the end of a member")
			}
		}()
		for round := range 3 {
			fillDisk(t, nodes, func(int, int) string { return "k" }, 1<<20>>(2*round))
			compactAll(t, nodes[0].Client())
		}
		for _, n := range nodes {
			compactAll(t, n.Client())
			_, err := n.Client().Defragment(testContext(t), "")
			wantNoError(t, err, "defragment")
		}
		for _, n := range nodes {
			wantNoError(t, n.Close(), "close")
		}
	}
}

// Large values that remain lie between those that the compaction removes, so each removal copies megabytes.
func TestScatteredHistoryFillsDisk(t *testing.T) {
	testenv.SkipLong(t)
	if !testenv.InsideMountNamespace(t) {
		return
	}
	n := ready(t, start(t, NewTestConfig(testenv.SmallMount(t, 128<<20))))
	fillDisk(t, []*Node{n}, func(w, i int) string {
		if w%3 == 0 {
			return fmt.Sprint("live/", w, "/", i)
		}
		return "k"
	}, 1<<20)
	compactAll(t, n.Client())
}

// Keys whose tombstones are larger than the reserve can be deleted in parts, also after a restart.
func TestKeysFillDisk(t *testing.T) {
	testenv.SkipLong(t)
	if !testenv.InsideMountNamespace(t) {
		return
	}
	const parts = 20
	cfg := NewTestConfig(testenv.SmallMount(t, 64<<20))
	n := ready(t, start(t, cfg))
	// Space can return just after the first refusal, for example when the WAL releases a segment. The alarm ends then.
	for round, begin := 0, time.Now(); ; round++ {
		fillDisk(t, []*Node{n}, func(w, i int) string { return fmt.Sprintf("k/%d/%d/%d/%01000d", i%parts, round, w, i) }, 1)
		st, err := n.Client().Status(testContext(t), "")
		wantNoError(t, err, "status")
		if strings.Contains(fmt.Sprint(st.Errors), "is full: make room there, at least") {
			break
		} else if round > 10 && time.Since(begin) > 2*time.Minute {
			t.Fatalf("the status does not name the need: %v", st)
		}
	}
	wantNoError(t, n.Close(), "close")
	c := ready(t, start(t, cfg)).Client()
	if _, err := c.Delete(testContext(t), "k/", client.WithPrefix()); err == nil || !strings.Contains(err.Error(), "smaller ranges") {
		t.Fatalf("deleting everything: %v", err)
	}
	for i := range parts {
		_, err := c.Delete(testContext(t), fmt.Sprintf("k/%d/", i), client.WithPrefix())
		wantNoError(t, err, "delete a part")
		resp, err := c.Get(testContext(t), "none")
		wantNoError(t, err, "read")
		if i < parts-1 {
			_, err = c.Compact(testContext(t), resp.GetHeader().GetRevision(), client.WithPhysical())
			wantNoError(t, err, "compact")
		}
	}
	compactAll(t, c)
}
