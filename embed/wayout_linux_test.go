package embed

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
)

const (
	smallDisk = 64 << 20 // the least that docs/recovery.md allows
	fillers   = 16       // number of clients that write at the same time
)

// fullCluster is a cluster on small disks. Its keys begin with "k/".
type fullCluster struct {
	t       *testing.T
	dirs    []string
	walDirs []string // "" for the default
	nodes   []*Node

	logs      *observer.ObservedLogs // warnings since the last start
	compacted int64                  // revision of the last compaction
}

// start starts all members, and closes them before their disks are unmounted.
func (c *fullCluster) start() {
	network := NewNetwork()
	core, logs := observer.New(zap.WarnLevel)
	c.logs = logs
	var cfgs []*Config
	for i, dir := range c.dirs {
		cfg := memberConfig(c.t, network, dir, i)
		cfg.Heartbeat, cfg.ElectionTimeout, cfg.WALDir = 100*time.Millisecond, 2*time.Second, c.walDirs[i]
		cfg.Logger = zap.New(core)
		if len(c.dirs) == 1 {
			cfg.InitialCluster, cfg.ElectionTimeout = "", 500*time.Millisecond
		}
		cfgs = append(cfgs, cfg)
	}
	c.nodes = startAll(c.t, cfgs)
}

// stop closes all members. None may have ended by itself.
func (c *fullCluster) stop() {
	for _, n := range c.nodes {
		wantNoError(c.t, n.Close(), "the end of a member")
	}
}

func (c *fullCluster) client(i int) *client.Client { return c.nodes[i%len(c.nodes)].Client() }

// tooFull reports whether err refuses a deletion for lack of space.
func tooFull(err error) bool {
	return err != nil && strings.Contains(err.Error(), "the disk can spare")
}

// each runs step on all fillers until it returns false. Errors about space are expected, and so are those of
// leases that have ended, and of a loaded machine.
func (c *fullCluster) each(step func(ctx context.Context, w int) (more bool, err error)) {
	c.t.Helper()
	var wg sync.WaitGroup
	for w := range fillers {
		wg.Go(func() {
			for more := true; more && !c.t.Failed(); {
				ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
				var err error
				more, err = step(ctx, w)
				cancel()
				expected := []error{nil, errs.ErrNoSpace, errs.ErrLeaseNotFound, errs.ErrTimeout, client.ErrUnknownOutcome}
				if !tooFull(err) && !slices.ContainsFunc(expected, func(e error) bool { return errors.Is(err, e) }) {
					c.t.Error(err)
				}
			}
		})
	}
	if wg.Wait(); c.t.Failed() {
		c.stop()
		c.t.FailNow()
	}
}

// keys returns all keys in order.
func (c *fullCluster) keys() (keys []string) {
	c.t.Helper()
	resp, err := c.client(0).Get(testContext(c.t), "k/", client.WithPrefix(), client.WithKeysOnly())
	wantNoError(c.t, err, "list the keys")
	for _, kv := range resp.Kvs {
		keys = append(keys, string(kv.Key))
	}
	return keys
}

// deleteSingly deletes keys one by one without a compaction, and reports whether that was refused.
func (c *fullCluster) deleteSingly(keys []string) bool {
	var next atomic.Int64
	var refused atomic.Bool
	c.each(func(ctx context.Context, w int) (bool, error) {
		i := int(next.Add(1) - 1)
		if i >= len(keys) || refused.Load() {
			return false, nil
		}
		_, err := c.client(w).Delete(ctx, keys[i])
		if tooFull(err) {
			refused.Store(true)
		}
		return true, err
	})
	return refused.Load()
}

// compact compacts the whole history on all members.
func (c *fullCluster) compact() {
	c.t.Helper()
	resp, err := c.client(0).Get(testContext(c.t), "none")
	wantNoError(c.t, err, "read")
	c.compacted = resp.Header.Revision
	for i := range c.nodes {
		if _, err := c.client(i).Compact(testContext(c.t), c.compacted, client.WithPhysical()); !errors.Is(err, errs.ErrCompacted) {
			wantNoError(c.t, err, "compact")
		}
	}
}

// wayOut follows docs/recovery.md until the cluster accepts writes: compact, delete a part of the keys, and so on.
func (c *fullCluster) wayOut() {
	c.t.Helper()
	before := len(c.keys())
	for round := 1; ; round++ {
		c.compact()
		keys := c.keys()
		timeout := 200 * time.Millisecond // only decides how many keys are deleted
		if len(keys) == 0 {
			timeout = time.Minute
		}
		for end := time.Now().Add(timeout); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
			_, err := c.client(round).Put(testContext(c.t), "after", "1")
			if err == nil {
				c.t.Logf("writable after %d compactions, with %d of %d keys", round, len(keys), before)
				return
			} else if !errors.Is(err, errs.ErrNoSpace) {
				c.t.Fatal(err)
			}
		}
		if len(keys) == 0 {
			st, _ := c.client(0).Status(testContext(c.t), "")
			c.t.Fatalf("the cluster has no keys, but refuses writes: %v", st)
		}
		c.deletePart(keys, before/8+1)
	}
}

// deletePart deletes the first n keys, or fewer if that is refused. There was a compaction before keys were listed.
func (c *fullCluster) deletePart(keys []string, n int) {
	c.t.Helper()
	for n = min(n, len(keys)); n > 0; n /= 2 {
		if _, err := c.client(n).Delete(testContext(c.t), keys[0], client.WithRange(keys[n-1]+"\x00")); !tooFull(err) {
			wantNoError(c.t, err, "delete a part")
			return
		}
	}
	resp, err := c.client(0).Get(testContext(c.t), "none")
	wantNoError(c.t, err, "read")
	if resp.Header.Revision == c.compacted { // otherwise, a lease that has ended since may have taken the space
		c.t.Fatalf("cannot delete one of %d keys after a compaction", len(keys))
	}
}

// empty deletes all keys in parts, as large as possible.
func (c *fullCluster) empty() {
	c.t.Helper()
	for {
		c.compact()
		keys := c.keys()
		if len(keys) == 0 {
			return
		}
		c.deletePart(keys, len(keys))
	}
}

// mix is a random load. Each list has values that are drawn with the same probability.
type mix struct {
	keySizes, valueSizes []int
	keys                 int // number of names; few names make history
	leased, deletions    int // percentages of the requests
}

func newMix(rng *rand.Rand) mix {
	some := func(all ...int) []int {
		return []int{all[rng.IntN(len(all))], all[rng.IntN(len(all))], all[rng.IntN(len(all))]}
	}
	return mix{
		keySizes: some(20, 300, 1000, 1000, 2100, 20_000, 200_000), valueSizes: some(0, 0, 100, 3000, 50_000, 1<<20),
		keys: some(50, 5000, 1<<28, 1<<28)[0], leased: some(0, 30, 100)[0], deletions: some(0, 5, 20)[0],
	}
}

// key returns the key with a number. Its size depends on its place, so a sample says nothing about a range.
func (m mix) key(n int) string {
	return fmt.Sprintf("k/%010d/", n) + strings.Repeat("k", m.keySizes[n*len(m.keySizes)/m.keys])
}

// filler is one client of a mix.
type filler struct {
	mix
	rng    *rand.Rand
	leases []client.LeaseID
}

// step sends one random request.
func (f *filler) step(ctx context.Context, c *client.Client) error {
	rng := f.rng
	if rng.IntN(10) == 0 { // virtual time passes only while all wait
		time.Sleep(time.Duration(rng.IntN(100)) * time.Millisecond)
	}
	if rng.IntN(100) < f.deletions {
		n := rng.IntN(f.keys)
		if rng.IntN(10) == 0 && len(f.leases) > 1 {
			id := f.leases[len(f.leases)-1]
			f.leases = f.leases[:len(f.leases)-1]
			_, err := c.Revoke(ctx, id)
			return err
		}
		_, err := c.Delete(ctx, f.key(n), client.WithRange(fmt.Sprintf("k/%010d0", n+rng.IntN(f.keys/500+1))))
		return err
	}
	var opts []client.PutOption
	if leased := rng.IntN(100) < f.leased; leased && rng.IntN(3) == 0 {
		opts = append(opts, client.WithTTL([]time.Duration{time.Second, time.Hour, time.Hour}[rng.IntN(3)]))
	} else if leased {
		if len(f.leases) == 0 || rng.IntN(10) == 0 {
			resp, err := c.Grant(ctx, []int64{1, 3600, 3600}[rng.IntN(3)])
			if err != nil {
				return err
			}
			f.leases = append(f.leases, client.LeaseID(resp.ID))
		}
		opts = append(opts, client.WithLease(f.leases[rng.IntN(len(f.leases))]))
	}
	var ops []client.Op
	for n, size := rng.IntN(f.keys), 0; n < f.keys && len(ops) < 100 && size < 50_000; n += 1 + rng.IntN(f.keys/200+1) {
		key, value := f.key(n), strings.Repeat("v", f.valueSizes[rng.IntN(len(f.valueSizes))])
		if size += len(key) + len(value); len(ops) == 0 && (size > 50_000 || rng.IntN(4) == 0) {
			_, err := c.Put(ctx, key, value, opts...)
			return err
		} else if rng.IntN(100) < f.deletions {
			ops = append(ops, client.OpDelete(key))
		} else {
			ops = append(ops, client.OpPut(key, value, opts...))
		}
	}
	_, err := c.Txn(ctx).Then(ops...).Commit()
	return err
}

// fill runs a random mix until each client has got ErrNoSpace. Then it deletes keys and revokes leases without a
// compaction.
func (c *fullCluster) fill(rng *rand.Rand) {
	m := newMix(rng)
	c.t.Logf("%+v", m)
	var all []*filler
	for range fillers {
		all = append(all, &filler{mix: m, rng: rand.New(rand.NewPCG(rng.Uint64(), 0))})
	}
	c.each(func(ctx context.Context, w int) (bool, error) {
		err := all[w].step(ctx, c.client(w))
		return !errors.Is(err, errs.ErrNoSpace), err
	})
	keys := c.keys()
	rng.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	if rng.IntN(2) == 0 {
		c.each(func(ctx context.Context, w int) (bool, error) {
			f := all[w]
			if len(f.leases) == 0 {
				return false, nil
			}
			_, err := c.client(w).Revoke(ctx, f.leases[0])
			f.leases = f.leases[1:]
			return true, err
		})
	}
	refused := c.deleteSingly(keys[:min(len(keys), 10_000)*rng.IntN(3)/2])
	free, _, _ := vfs.DiskSize(c.dirs[0])
	c.t.Logf("full with %d keys; a deletion was refused: %t; %d MB free", len(keys), refused, free>>20)
}

// Random requests fill small disks, again and again. No member ends, and the documented way out works, also after a restart.
func TestWayOutOfFullDisk(t *testing.T) {
	testenv.SkipLong(t)
	seed := testenv.SeedOr(t, 0)
	t.Setenv(testenv.SeedEnv, fmt.Sprint(seed)) // for the process of Inside
	if testenv.InsideMountNamespace(t) {
		synctest.Test(t, func(t *testing.T) { fillAndLeave(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func fillAndLeave(t *testing.T, rng *rand.Rand) {
	c := &fullCluster{t: t}
	members, shared, ownWAL := []int{1, 1, 3}[rng.IntN(3)], rng.IntN(2) == 0, rng.IntN(3) == 0
	t.Logf("%d members; on one disk: %t; WAL on another disk: %t", members, shared, ownWAL)
	disk := testenv.SmallMount(t, members*smallDisk)
	for i := range members {
		if !shared {
			disk = testenv.SmallMount(t, smallDisk)
		}
		c.dirs, c.walDirs = append(c.dirs, filepath.Join(disk, fmt.Sprint(i))), append(c.walDirs, "")
		if ownWAL {
			c.walDirs[i] = filepath.Join(testenv.SmallMount(t, smallDisk/2), "wal")
		}
	}
	c.start()
	defer c.stop()
	for round := range 3 {
		c.fill(rng)
		if rng.IntN(2) == 0 {
			c.stop()
			c.start()
		}
		if round == 1 { // the first way out leaves scattered free pages
			c.empty()
		}
		c.wayOut()
	}
}

// oneFullMember returns a member whose disk is full of long keys. Their tombstones need more than the reserve. lease
// returns the lease for the keys of a client.
func oneFullMember(t *testing.T, lease func(c *client.Client) client.LeaseID) *fullCluster {
	c := &fullCluster{t: t, dirs: []string{testenv.SmallMount(t, smallDisk)}, walDirs: []string{""}}
	c.start()
	var leases []client.LeaseID
	for range fillers {
		leases = append(leases, lease(c.client(0)))
	}
	var next atomic.Int64
	c.each(func(ctx context.Context, w int) (bool, error) {
		_, err := c.client(w).Put(ctx, fmt.Sprintf("k/%06d/%03000d", next.Add(1), 0), "v", client.WithLease(leases[w]))
		return !errors.Is(err, errs.ErrNoSpace) && !errors.Is(err, errs.ErrLeaseNotFound), err
	})
	return c
}

// Single deletions stop while a restart and a compaction still fit.
func TestSingleDeletionsLeaveWayOut(t *testing.T) {
	testenv.SkipLong(t)
	if !testenv.InsideMountNamespace(t) {
		return
	}
	c := oneFullMember(t, func(*client.Client) client.LeaseID { return 0 })
	defer c.stop()
	if !c.deleteSingly(c.keys()) {
		t.Error("all keys were deleted without a compaction")
	}
	c.stop()
	c.start()
	c.wayOut()
}

// Earlier releases could use up the reserve. The WAL has enough space for a start, and for the first deletions.
func TestWayOutWithoutReserve(t *testing.T) {
	testenv.SkipLong(t)
	if !testenv.InsideMountNamespace(t) {
		return
	}
	c := oneFullMember(t, func(*client.Client) client.LeaseID { return 0 })
	defer c.stop()
	c.stop()
	if err := os.WriteFile(filepath.Join(c.dirs[0], "other"), make([]byte, smallDisk), 0o600); !IsDiskFull(err) {
		t.Fatalf("filling the disk: %v", err)
	}
	c.start()
	c.wayOut()
}

// Expired leases whose tombstones do not fit remain, and end after compactions.
func TestExpiredLeasesLeaveWayOut(t *testing.T) {
	testenv.SkipLong(t)
	if !testenv.InsideMountNamespace(t) {
		return
	}
	synctest.Test(t, func(t *testing.T) {
		const ttl = 20
		c := oneFullMember(t, func(c *client.Client) client.LeaseID {
			resp, err := c.Grant(testContext(t), ttl)
			wantNoError(t, err, "grant")
			return client.LeaseID(resp.ID)
		})
		defer c.stop()
		all := len(c.keys())
		time.Sleep((ttl + 2) * time.Second)
		if left := len(c.keys()); left == 0 || left == all || c.logs.FilterMessageSnippet("too full for a deletion").Len() == 0 {
			t.Errorf("%d of %d keys are left, and the warnings are %v", left, all, c.logs.All())
		}
		c.stop()
		c.start()
		for round := 0; len(c.keys()) > 0; round++ {
			if round > fillers {
				t.Fatal("compactions do not let the leases end")
			}
			c.compact()
			time.Sleep(5 * time.Second)
		}
		c.wayOut()
	})
}
