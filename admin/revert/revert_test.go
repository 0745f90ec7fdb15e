package revert

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/admin/browse"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// errLost is the error of a transaction with an unknown outcome.
var errLost = status.Error(codes.Unavailable, "connection lost")

// cluster is a member, and a revert of the prefix "k/" whose transactions a test can disturb.
type cluster struct {
	t     *testing.T
	ctx   context.Context
	other *client.Client     // of the test
	keys  browse.HistoryKeys // with the client of the revert
	onTxn func(send func() error) error
	drop  bool              // send an empty transaction instead
	left  map[string]Action // keys that the last revert has left
}

func start(t *testing.T, configure func(*embed.Config)) *cluster {
	c := &cluster{t: t, ctx: testnode.Context(t)}
	cfg := embed.NewTestConfig(t.TempDir())
	if configure != nil {
		configure(cfg)
	}
	n, err := embed.Start(c.ctx, cfg)
	must.OK(t, err)
	t.Cleanup(func() { _ = n.Close() })
	must.OK(t, n.WaitReady(c.ctx))
	own, err := client.New([]string{"m0:2379"},
		client.WithDialer(func(ctx context.Context, _, address string) (net.Conn, error) { return n.Dialer()(ctx, address) }),
		client.WithGRPC(grpc.WithChainUnaryInterceptor(c.intercept)))
	must.OK(t, err)
	t.Cleanup(func() { _ = own.Close() })
	c.other, c.keys = n.Client(), browse.HistoryKeys{Client: own, Key: "k/", Prefix: true, Timeout: time.Minute}
	return c
}

func (c *cluster) intercept(ctx context.Context, method string, req, resp any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if method == services.Calls_Begin_FullMethodName { // as with etcd, so that outcomes remain unknown
		return status.Error(codes.Unimplemented, "unknown service")
	}
	send := func() error { return invoke(ctx, method, req, resp, conn, opts...) }
	if _, ok := req.(*rpcpb.TxnRequest); ok && c.onTxn != nil {
		if c.drop {
			req = new(rpcpb.TxnRequest)
		}
		return c.onTxn(send)
	}
	return send()
}

// set puts a key, or deletes it if value is empty. It returns the revision.
func (c *cluster) set(key, value string, opts ...client.PutOption) int64 {
	c.t.Helper()
	op := client.OpPut(key, value, opts...)
	if value == "" {
		op = client.OpDelete(key)
	}
	resp, err := c.other.Txn(c.ctx).Then(op).Commit()
	must.OK(c.t, err)
	return resp.Header.Revision
}

// clear deletes all keys, and returns the revision before.
func (c *cluster) clear() int64 {
	resp, err := c.other.Delete(c.ctx, "k/", client.WithPrefix())
	must.OK(c.t, err)
	return resp.Header.Revision - 1
}

func (c *cluster) values() map[string]string {
	resp, err := c.other.Get(c.ctx, "", client.WithPrefix())
	must.OK(c.t, err)
	all := map[string]string{}
	for _, kv := range resp.Kvs {
		all[string(kv.Key)] = string(kv.Value)
	}
	return all
}

func (c *cluster) observer() Observer {
	return Observer{Progress: func(int64, int64) {}, Found: func(d Difference) error {
		if d.Action != Create && d.Action != Update && d.Action != Delete {
			c.left[string(d.Key)] = d.Action
		}
		return nil
	}}
}

func (c *cluster) prepare(rev, base int64) *Plan {
	c.t.Helper()
	c.left = map[string]Action{}
	p, err := Prepare(c.ctx, Request{Keys: c.keys, Revision: rev, Base: base}, c.observer())
	must.OK(c.t, err)
	c.t.Cleanup(p.Close)
	return p
}

// finish applies a plan, and checks the keys and those that were left.
func (c *cluster) finish(p *Plan, want map[string]string, left map[string]Action) {
	c.t.Helper()
	must.OK(c.t, p.Apply(c.ctx, c.observer()))
	if got := c.values(); !maps.Equal(got, want) || !maps.Equal(c.left, left) {
		c.t.Fatalf("got %.20v, left %v\nwant %.20v, left %v", got, c.left, want, left)
	}
}

// Reverts with other writers, lost responses and interruptions. A key that another client has changed
// after the first preview keeps that change, and all other keys get their old values.
func TestAgainstModel(t *testing.T) {
	testenv.SkipLong(t)
	r := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	c := start(t, func(cfg *embed.Config) { cfg.MaxTxnOps = 5 })
	for round := range 12 {
		var rev int64
		touched := map[string]string{}
		write := func(n int) {
			for range n {
				key, value := fmt.Sprint([]string{"k/", "k/", "k/", "l/"}[r.IntN(4)], r.IntN(25)), []string{"", "", "a", "b", "c"}[r.IntN(5)]
				if value != "" || c.values()[key] != "" {
					rev, touched[key] = c.set(key, value), value
				}
			}
		}
		write(25)
		old, oldRev := c.values(), c.set("l/round", fmt.Sprint(round))
		write(25)
		want := c.values()
		maps.DeleteFunc(want, func(key, _ string) bool { return strings.HasPrefix(key, "k/") })
		for key, value := range old {
			if strings.HasPrefix(key, "k/") {
				want[key] = value
			}
		}
		clear(touched)
		faults := 0
		c.onTxn = func(send func() error) error {
			err := send()
			write(r.IntN(2)) // two writes could create and delete a key unseen
			if err == nil && faults < 3 && r.IntN(4) == 0 {
				faults++
				return []error{errLost, status.Error(codes.FailedPrecondition, "interrupted")}[r.IntN(2)]
			}
			return err
		}
		for base := int64(0); ; {
			p := c.prepare(oldRev, base)
			base = p.Base
			write(r.IntN(8))
			err := p.Apply(c.ctx, c.observer())
			if err == nil {
				break
			} else if !strings.Contains(err.Error(), "interrupted") {
				t.Fatal(err)
			}
			write(r.IntN(8))
		}
		maps.Copy(want, touched)
		maps.DeleteFunc(want, func(_, value string) bool { return value == "" })
		if got := c.values(); !maps.Equal(got, want) {
			t.Fatalf("round %d, revision %d:\ngot  %v\nwant %v\nother writes %v", round, rev, got, want, touched)
		}
		for key := range c.left {
			if _, ok := touched[key]; !ok {
				t.Fatalf("round %d: %s is reported as a conflict", round, key)
			}
		}
	}
}

func TestConflicts(t *testing.T) {
	c := start(t, nil)
	for _, key := range []string{"k/put", "k/gone", "k/same", "k/quiet", "k/race"} {
		c.set(key, "old")
	}
	rev := c.clear()
	c.set("k/new", "1")
	p := c.prepare(rev, 0)
	c.set("k/put", "mine")
	c.set("k/gone", "mine")
	c.set("k/gone", "")
	c.set("k/same", "old")
	c.set("k/new", "2")
	c.onTxn = func(send func() error) error { c.set("k/race", "mine"); return send() }
	c.finish(p, map[string]string{"k/put": "mine", "k/same": "old", "k/quiet": "old", "k/new": "2", "k/race": "mine"},
		map[string]Action{"k/put": Conflict, "k/gone": Conflict, "k/new": Conflict, "k/race": Conflict})
}

// A key that is created after the preview, and deleted just before its transaction, stays deleted.
func TestDeletedLate(t *testing.T) {
	c := start(t, nil)
	c.set("k/a", "old")
	c.set("k/b", "old")
	p := c.prepare(c.clear(), 0)
	c.set("k/b", "mine")
	c.onTxn = func(send func() error) error { c.set("k/b", ""); return send() }
	c.finish(p, map[string]string{"k/a": "old"}, map[string]Action{"k/b": Conflict})
}

// A key that was reverted, and then deleted by another client, does not return when the revert continues.
func TestContinue(t *testing.T) {
	c := start(t, func(cfg *embed.Config) { cfg.MaxTxnOps = 1 })
	c.set("k/a", "old")
	c.set("k/b", "old")
	rev := c.clear()
	p := c.prepare(rev, 0)
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	o := c.observer()
	o.Progress = func(done, _ int64) {
		if done == 1 {
			cancel()
		}
	}
	if err := p.Apply(ctx, o); !errors.Is(err, context.Canceled) || p.Reverted != 1 {
		t.Fatalf("got %v after %d keys", err, p.Reverted)
	}
	c.set("k/a", "")
	c.finish(c.prepare(rev, p.Base), map[string]string{"k/b": "old"}, map[string]Action{"k/a": Conflict})
}

// A transaction with an unknown outcome takes effect once, whenever the member applies it.
func TestUnknownOutcome(t *testing.T) {
	c := start(t, nil)
	c.set("k/a", "old")
	for _, applied := range []string{"at once", "never", "after the keys were read"} {
		p := c.prepare(c.clear(), 0)
		c.drop = applied != "at once"
		c.onTxn = func(send func() error) error {
			must.OK(t, send())
			c.drop, c.onTxn = false, nil
			if applied == "after the keys were read" {
				c.onTxn = func(send func() error) error {
					must.OK(t, send()) // equals the first transaction
					return send()
				}
			}
			return errLost
		}
		c.finish(p, map[string]string{"k/a": "old"}, nil)
		if kv, _, err := c.keys.Get(c.ctx, []byte("k/a"), 0); err != nil || kv.Version != 1 || p.Reverted != 1 {
			t.Fatalf("applied %s: got %v, %v after %d keys", applied, kv, err, p.Reverted)
		}
	}
}

func TestLeases(t *testing.T) {
	c := start(t, nil)
	for id, key := range map[client.LeaseID]string{1: "k/before", 2: "k/during", 3: "k/alive"} {
		_, err := c.other.Grant(c.ctx, 3600, client.WithLeaseID(id))
		must.OK(t, err)
		c.set(key, "old", client.WithLease(id))
	}
	c.set("k/plain", "old")
	rev := c.clear()
	c.set("k/alive", "old") // only the lease differs
	_, err := c.other.Revoke(c.ctx, 1)
	must.OK(t, err)
	c.left = map[string]Action{}
	p, err := Prepare(c.ctx, Request{Keys: c.keys, Revision: rev, IncludeLeased: true}, c.observer())
	must.OK(t, err)
	defer p.Close()
	_, err = c.other.Revoke(c.ctx, 2)
	must.OK(t, err)
	c.finish(p, map[string]string{"k/alive": "old", "k/plain": "old"}, map[string]Action{"k/before": LeaseEnded, "k/during": LeaseEnded})
	if kv, _, err := c.keys.Get(c.ctx, []byte("k/alive"), 0); err != nil || kv.Lease != 3 {
		t.Fatalf("got %v, %v", kv, err)
	}
}

// The limits of a member are found by trying. A key that only fits without its compare is left.
func TestLowLimits(t *testing.T) {
	const limit = 4096
	c := start(t, func(cfg *embed.Config) { cfg.MaxTxnOps, cfg.MaxRequestBytes = 7, limit })
	for i := range 60 {
		c.set(fmt.Sprint("k/", i), strings.Repeat("x", 1+i*50))
	}
	want, long := c.values(), "k/3"+strings.Repeat("y", limit*2/3)
	c.set(long, "v")
	c.finish(c.prepare(c.clear(), 0), want, map[string]Action{long: TooLarge})
}

// A plan that exceeds the memory leaves no file, and is independent of a compaction after the preview.
func TestLargeValues(t *testing.T) {
	testenv.SkipLong(t)
	c := start(t, nil)
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	for i := range spoolMemory>>20 + 2 {
		c.set(fmt.Sprint("k/", i), strings.Repeat(string(rune('a'+i)), 1<<20))
	}
	want, rev := c.values(), c.clear()
	p := c.prepare(rev, 0)
	_, err := c.other.Compact(c.ctx, c.set("l", "1"))
	must.OK(t, err)
	want["l"] = "1"
	c.finish(p, want, nil)
	p.Close()
	if files, _ := filepath.Glob(filepath.Join(temp, "*")); len(files) > 0 || p.changes.size == 0 {
		t.Fatalf("%d bytes were in a file; left %v", p.changes.size, files)
	}
}

func TestCompacted(t *testing.T) {
	c := start(t, nil)
	rev := c.set("k/a", "old")
	file, err := c.other.Snapshot(c.ctx, "")
	must.OK(t, err)
	path := filepath.Join(t.TempDir(), "backup.db")
	out, err := os.Create(path)
	must.OK(t, err)
	_, err = out.ReadFrom(file)
	must.OK(t, errors.Join(err, out.Close(), file.Close()))
	snapshot, err := OpenSnapshot(c.ctx, path, nil)
	must.OK(t, err)
	defer snapshot.Close()
	base := c.set("k/a", "")
	c.set("l", "1")
	_, err = c.other.Compact(c.ctx, c.set("l", "2"))
	must.OK(t, err)
	if _, err := Prepare(c.ctx, Request{Keys: c.keys, Revision: rev}, c.observer()); !errors.Is(err, errs.ErrCompacted) {
		t.Errorf("old state: got %v", err)
	}
	if _, err := Prepare(c.ctx, Request{Keys: c.keys, Snapshot: snapshot, Base: base}, c.observer()); !errors.Is(err, ErrBaseCompacted) {
		t.Errorf("base: got %v", err)
	}
	if foreign, err := snapshot.Foreign(c.ctx, c.keys); foreign || err != nil {
		t.Errorf("got foreign %t, %v", foreign, err)
	}
}

func TestTTLOnPermanentValueIsUndone(t *testing.T) {
	c := start(t, nil)
	must.Get(c.other.Grant(c.ctx, 600, client.WithLeaseID(1)))(t)
	c.set("k/setting", "old")
	rev := must.Get(c.other.Get(c.ctx, "k/setting"))(t).Header.Revision
	c.set("k/setting", "new", client.WithLease(1))
	c.finish(c.prepare(rev, 0), map[string]string{"k/setting": "old"}, map[string]Action{})
}

// Keys with a lease are neither restored, changed nor deleted, unless the request says so.
func TestLocksAndLeasedKeys(t *testing.T) {
	locks := map[string]Action{"k/released/4d": Lock, "k/negative/-1f": Lock, "k/election/4d": Lock, "k/acquired/4d": Lock, "k/detached/4d": Lock}
	all := map[string]Action{"k/record": Leased, "k/new": Leased, "k/other/4e": Leased, "k/leader": Leased, "k/created": Leased}
	maps.Copy(all, locks)
	for name, test := range map[string]struct {
		request Request
		left    map[string]Action
	}{
		"default":        {Request{}, all},
		"include leased": {Request{IncludeLeased: true}, locks},
		"include locks":  {Request{IncludeLocks: true}, map[string]Action{}},
	} {
		t.Run(name, func(t *testing.T) {
			c := start(t, nil)
			for _, id := range []client.LeaseID{0x4d, -0x1f} {
				_, err := c.other.Grant(c.ctx, 3600, client.WithLeaseID(id))
				must.OK(t, err)
			}
			leased := client.WithLease(0x4d)
			for _, key := range []string{"k/released/4d", "k/election/4d", "k/detached/4d", "k/record", "k/other/4e"} {
				c.set(key, "old", leased)
			}
			c.set("k/negative/-1f", "old", client.WithLease(-0x1f))
			c.set("k/leader", "first", leased)
			c.set("k/plain/0", "old")
			c.set("k/created", "old")
			want, r := c.values(), test.request
			r.Keys, r.Revision = c.keys, c.clear()
			for _, key := range []string{"k/election/4d", "k/acquired/4d", "k/new", "k/created"} {
				c.set(key, "new", leased)
			}
			c.set("k/detached/4d", "new")
			c.set("k/leader", "second", client.WithLease(-0x1f))
			now := c.values()
			for key := range test.left {
				if want[key] = now[key]; want[key] == "" {
					delete(want, key)
				}
			}
			c.left = map[string]Action{}
			p, err := Prepare(c.ctx, r, c.observer())
			must.OK(t, err)
			defer p.Close()
			c.finish(p, want, test.left)
		})
	}
}

// A claim that its program has released does not come back, and one that it holds is not deleted.
func TestClaimsAreLeft(t *testing.T) {
	c := start(t, nil)
	_, err := c.other.Grant(c.ctx, 3600, client.WithLeaseID(0x4d))
	must.OK(t, err)
	leased := client.WithLease(0x4d)
	putEmpty := func(key string, opts ...client.PutOption) {
		_, err := c.other.Put(c.ctx, key, "", opts...)
		must.OK(t, err)
	}
	putEmpty("k/claims/released", leased)
	putEmpty("k/jobs/released")
	c.set("k/leasing/key", "REVOKE", leased)
	c.set("k/registration", "address", leased)
	old := c.clear()
	putEmpty("k/claims/held", leased)
	c.left = map[string]Action{}
	p, err := Prepare(c.ctx, Request{Keys: c.keys, Revision: old, IncludeLeased: true}, c.observer())
	must.OK(t, err)
	defer p.Close()
	c.finish(p,
		map[string]string{"k/jobs/released": "", "k/registration": "address", "k/claims/held": ""},
		map[string]Action{"k/claims/released": Lock, "k/leasing/key": Lock, "k/claims/held": Lock})
}

// With OnlyMissing, no key that exists is written, even if it appears just before the transaction.
func TestOnlyMissing(t *testing.T) {
	c := start(t, nil)
	for _, key := range []string{"k/missing", "k/early", "k/late", "k/again"} {
		c.set(key, "old")
	}
	rev := c.clear()
	c.set("k/early", "mine")
	c.set("k/new", "mine")
	c.left = map[string]Action{}
	p, err := Prepare(c.ctx, Request{Keys: c.keys, Revision: rev, OnlyMissing: true}, c.observer())
	must.OK(t, err)
	defer p.Close()
	c.set("k/again", "mine")
	c.set("k/again", "")
	c.onTxn = func(send func() error) error { c.set("k/late", "mine"); return send() }
	c.finish(p, map[string]string{"k/missing": "old", "k/early": "mine", "k/late": "mine", "k/new": "mine"},
		map[string]Action{"k/early": Kept, "k/late": Kept, "k/new": Kept, "k/again": Kept})
}
