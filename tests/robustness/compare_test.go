package robustness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/cluster"
	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// comparison is a cluster without faults whose contents are compared.
type comparison struct {
	t        *testing.T
	cluster  *cluster.Cluster
	at       int // index of the member that the client uses
	kv       *clientv3.Client
	contents *contents
	rev      int64 // revision of the last write

	mu    sync.Mutex // guards found
	found []string   // differences that were found
}

// compareThree starts three members and the comparison of their contents.
func compareThree(t *testing.T) *comparison {
	c := &comparison{t: t, cluster: cluster.New(t, 3)}
	c.contents = newContents(c.cluster.Members, func(format string, args ...any) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.found = append(c.found, fmt.Sprintf(format, args...))
	})
	c.at = slices.Index(c.cluster.Members, c.cluster.Leader(t))
	c.kv = c.cluster.Etcd(t, c.at) // requests do not wait for paused members
	var busy sync.WaitGroup
	ctx, end := context.WithCancel(t.Context())
	t.Cleanup(func() { end(); busy.Wait() })
	for i := range c.cluster.Members {
		client := c.cluster.Etcd(t, i)
		busy.Go(func() { c.contents.follow(ctx, i, client) })
	}
	return c
}

// other returns a member that the client does not use.
func (c *comparison) other() *cluster.Member {
	return c.cluster.Members[(c.at+1)%len(c.cluster.Members)]
}

// compact writes five keys and compacts up to the third.
func (c *comparison) compact() {
	c.t.Helper()
	for i := range 5 {
		// There may be no leader for a moment if the paused member was the leader.
		cluster.Eventually(c.t, settle, func() error {
			ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
			defer cancel()
			r, err := c.kv.Put(ctx, fmt.Sprintf("key%d", i), "before")
			if err == nil {
				c.rev = r.Header.Revision
			}
			return err
		})
	}
	cluster.Eventually(c.t, settle, func() error {
		ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
		defer cancel()
		_, err := c.kv.Compact(ctx, c.rev-2)
		if errors.Is(err, rpctypes.ErrCompacted) { // by the previous call, whose answer was lost
			return nil
		}
		return err
	})
	c.contents.compacted(c.rev - 2)
}

// compared waits until n pairs of answers were compared.
func (c *comparison) compared(n int) {
	c.t.Helper()
	cluster.Eventually(c.t, settle, func() error {
		if got := c.contents.count(); got != n {
			return fmt.Errorf("%d comparisons, want %d; %v", got, n, c.contents.lacking())
		}
		return nil
	})
}

// differences returns the differences found so far.
func (c *comparison) differences() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.found)
}

// TestContentsOfLateMembers checks that a member that is paused or down during a compaction is
// compared later, unless there was another compaction meanwhile.
func TestContentsOfLateMembers(t *testing.T) {
	t.Parallel()
	c := compareThree(t)
	c.compact()
	c.compared(3) // the second answer with one other, the third with two
	late := c.other()
	late.Pause()
	c.compact()
	c.compared(4)
	late.Resume()
	c.compared(6)
	late.Kill()
	c.compact()
	c.compared(7)
	c.compact() // the member is not asked about the previous compaction any more
	c.compared(8)
	late.Restart(t)
	c.compared(10)
	if found := c.differences(); len(found) > 0 {
		t.Errorf("the contents are equal, but these differences were found: %q", found)
	}
}

// TestContentsDiffer changes one value in the data file of a member. The next compaction must
// report the member and its hash.
func TestContentsDiffer(t *testing.T) {
	t.Parallel()
	c := compareThree(t)
	c.compact()
	c.compared(3)
	changed := c.other()
	changed.Stop()
	changeRow(t, changed, "key4")
	changed.Restart(t)
	if found := c.differences(); len(found) > 0 {
		t.Fatalf("found differences too early: %q", found)
	}
	r, err := c.kv.Put(t.Context(), "other", "value") // key4 does not change
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.kv.Compact(t.Context(), r.Header.Revision); err != nil {
		t.Fatal(err)
	}
	c.contents.compacted(r.Header.Revision)
	c.compared(6)
	found := c.differences()
	if len(found) == 0 {
		t.Fatal("the changed row was not detected")
	}
	want := []string{fmt.Sprintf("at the compacted revision %d:", r.Header.Revision), changed.Name + " has hash"}
	for _, w := range want {
		if last := found[len(found)-1]; !strings.Contains(last, w) {
			t.Errorf("the report %q lacks %q", last, w)
		}
	}
}

// changeRow changes the value of a key in the data file of a member that is down. It removes the checksums of
// the file, because the member would find the change without a comparison.
func changeRow(t *testing.T, m *cluster.Member, key string) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(m.Dir, "member", "snap", "db"), 0o600, &bbolt.Options{Timeout: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := db.Update(func(tx *bbolt.Tx) error {
		for _, checksum := range []string{"coorddSum", "coorddWindow"} {
			if err := tx.Bucket([]byte("meta")).Delete([]byte(checksum)); err != nil {
				return err
			}
		}
		rows := tx.Bucket([]byte("key"))
		cur := rows.Cursor()
		for k, row := cur.Last(); k != nil; k, row = cur.Prev() { // compactions keep the newest row
			if bytes.Contains(row, []byte(key)) {
				return rows.Put(bytes.Clone(k), bytes.ReplaceAll(row, []byte("before"), []byte("behind")))
			}
		}
		return fmt.Errorf("the data file contains no row of %s", key)
	}); err != nil {
		t.Fatal(err)
	}
}
