package leasing_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/leasing"
	"github.com/coordd/coordd/internal/test/must"
)

// A holder that is cut off never returns a value that was overwritten, and recovers.
func TestCutOff(t *testing.T) {
	run(t, func(w *world) {
		a, cc := w.party(leasing.WithTTL(8*time.Second), leasing.WithRest(time.Second))
		b, _ := w.party()
		_, err := w.plain.Put(w.ctx, "k", "old")
		must.OK(w, err)
		w.leasedKey(a, "k")
		cc.cut()
		w.want(a, "k", "old") // others cannot have changed it
		start, written := time.Now(), make(chan time.Duration, 1)
		go func() {
			_, err := b.Put(w.ctx, "k", "new")
			if err != nil {
				t.Error(err)
			}
			written <- time.Since(start)
		}()
		for range 200 {
			ctx, cancel := context.WithTimeout(w.ctx, 100*time.Millisecond)
			r, err := a.Get(ctx, "k")
			cancel()
			switch {
			case err == nil && string(r.Kvs[0].Value) != "old":
				t.Fatalf("%v from nowhere", r)
			case err == nil && len(written) > 0:
				t.Fatal("what was overwritten is read")
			}
			if err == nil {
				time.Sleep(100 * time.Millisecond)
			}
		}
		if took := <-written; took < 4*time.Second || took > 12*time.Second {
			t.Errorf("a writer waited for %v for a holder with a time to live of 8s", took)
		}
		cc.heal()
		w.want(a, "k", "new")
		w.leasedKey(a, "k")
		w.want(a, "k", "new")
	})
}

// Closing the client ends the holds, and others can write the keys after the lease has expired.
func TestDead(t *testing.T) {
	run(t, func(w *world) {
		cc := &conn{ClientConnInterface: w.node.Conn(), calls: map[string]int{}, open: make(chan struct{})}
		close(cc.open)
		c, err := client.NewFromConn(cc)
		must.OK(w, err)
		a, err := leasing.New(w.ctx, c, prefix)
		must.OK(w, err)
		b, _ := w.party()
		w.leasedKey(a, "k")
		must.OK(w, c.Close())
		synctest.Wait()
		if _, err := a.Get(w.ctx, "k"); !errors.Is(err, client.ErrClosed) {
			t.Errorf("%v, want client.ErrClosed", err)
		}
		_, err = b.Put(w.ctx, "k", "v")
		must.OK(w, err)
		a.Close()
		a.Close()
	})
}

// A lease that was revoked is replaced.
func TestRevoked(t *testing.T) {
	run(t, func(w *world) {
		kv, _ := w.party(leasing.WithRest(0))
		w.leasedKey(kv, "k")
		leases, err := w.plain.Leases(w.ctx)
		must.OK(w, err)
		_, err = w.plain.Revoke(w.ctx, client.LeaseID(leases.Leases[0].ID))
		must.OK(w, err)
		synctest.Wait()
		if kv.Holds("k") {
			t.Error("held without a leasing key")
		}
		time.Sleep(leasing.DefaultTTL) // until a renewal has failed
		w.leasedKey(kv, "k")
		if w.leasingKeys() != 1 {
			t.Error("held without a leasing key")
		}
	})
}

// puts matches transactions that put a value to a key if their conditions are true.
func puts(key, value string) func(method string, req any) bool {
	var has func(ops []*rpcpb.RequestOp) bool
	has = func(ops []*rpcpb.RequestOp) bool {
		for _, op := range ops {
			p := op.GetRequestPut()
			if p != nil && string(p.Key) == key && string(p.Value) == value || has(op.GetRequestTxn().GetSuccess()) {
				return true
			}
		}
		return false
	}
	return func(_ string, req any) bool {
		t, ok := req.(*rpcpb.TxnRequest)
		return ok && has(t.Success)
	}
}

// once sets the fate of the first call that matches.
func once(pick func(string, any) bool, f fate) func(string, any) fate {
	over := false
	return func(method string, req any) fate {
		if over || !pick(method, req) {
			return done
		}
		over = true
		return f
	}
}

// While a write of the holder is in flight, the holder does not return the old value, because
// others may have read the new one.
func TestWriteUnderWay(t *testing.T) {
	run(t, func(w *world) {
		a, cc := w.party()
		_, err := w.plain.Put(w.ctx, "k", "old")
		must.OK(w, err)
		w.leasedKey(a, "k")
		write := puts("k", "new")
		cc.fates(func(method string, req any) fate {
			if write(method, req) {
				cc.open = make(chan struct{}) // delay the response
			}
			return done
		})
		written := make(chan error, 1)
		go func() {
			_, err := a.Put(w.ctx, "k", "new")
			written <- err
		}()
		synctest.Wait()
		r, err := w.plain.Get(w.ctx, "k")
		must.OK(w, err)
		if string(r.Kvs[0].Value) != "new" {
			t.Fatal("not written")
		}
		ctx, cancel := context.WithTimeout(w.ctx, time.Second)
		defer cancel()
		if r, err := a.Get(ctx, "k"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("read %v %v, although others have seen what came after", r, err)
		}
		cc.heal()
		must.OK(w, <-written)
		w.want(a, "k", "new")
		if !a.Holds("k") {
			t.Error("given up")
		}
	})
}

// Responses to writes of a holder may arrive in another order than the writes were applied.
func TestReplyOvertaken(t *testing.T) {
	run(t, func(w *world) {
		a, cc := w.party()
		w.leasedKey(a, "k")
		messages := 0
		slow := func() time.Duration {
			messages++
			// No delay for the request, a second for the response.
			return time.Duration(messages-1) * time.Second
		}
		cc.delays(slow)
		first := make(chan error, 1)
		go func() {
			_, err := a.Put(w.ctx, "k", "1")
			first <- err
		}()
		synctest.Wait()
		cc.delays(nil)
		_, err := a.Put(w.ctx, "k", "2")
		must.OK(w, err)
		if len(first) > 0 {
			t.Fatal("not overtaken")
		}
		must.OK(w, <-first)
		cc.counted(get)
		w.want(a, "k", "2")
		if cc.counted(get) != 0 {
			t.Error("not answered from memory")
		}
	})
}

// After a write with an unknown outcome, the holder gives up the key, and the write can no longer
// be applied.
func TestUnknownWrite(t *testing.T) {
	for _, f := range []fate{lost, late} {
		t.Run(fmt.Sprint(f), func(t *testing.T) {
			run(t, func(w *world) {
				a, cc := w.party(leasing.WithRest(0))
				b, _ := w.party()
				w.leasedKey(a, "k")
				cc.fates(once(puts("k", "unknown"), f))
				if _, err := a.Put(w.ctx, "k", "unknown"); !errors.Is(err, client.ErrUnknownOutcome) {
					t.Fatalf("%v, want ErrUnknownOutcome", err)
				}
				if a.Holds("k") {
					t.Error("held, but what the key is is not known")
				}
				w.want(a, "k", map[fate]string{lost: "unknown", late: ""}[f])
				_, err := b.Put(w.ctx, "k", "known")
				must.OK(w, err)
				w.leasedKey(a, "k")
				cc.arrive()
				w.want(a, "k", "known")
				w.want(b, "k", "known")
			})
		})
	}
}

// Others do not wait for a leasing key that was written without its holder's knowledge.
func TestUnknownTake(t *testing.T) {
	for _, f := range []fate{lost, late} {
		t.Run(fmt.Sprint(f), func(t *testing.T) {
			run(t, func(w *world) {
				a, cc := w.party(leasing.WithRest(0))
				b, _ := w.party()
				w.leasedKey(a, "other")
				cc.fates(once(puts(prefix+"k", ""), f))
				w.want(a, "k", "")
				synctest.Wait()
				cc.arrive()
				start := time.Now()
				_, err := b.Put(w.ctx, "k", "v")
				must.OK(w, err)
				if took := time.Since(start); took > time.Second {
					t.Errorf("a writer waited for %v", took)
				}
				w.want(a, "k", "v")
				w.leasedKey(a, "other")
				w.leasedKey(a, "k")
				w.want(a, "k", "v")
			})
		})
	}
}

// The delete of a leasing key is repeated until its outcome is known.
func TestUnknownGiveUp(t *testing.T) {
	run(t, func(w *world) {
		a, cc := w.party()
		b, _ := w.party()
		w.leasedKey(a, "k")
		n := 0
		cc.fates(func(_ string, req any) fate {
			if r, ok := req.(*rpcpb.TxnRequest); ok && r.Success[0].GetRequestDeleteRange() != nil && n < 3 {
				n++
				return []fate{late, late, lost}[n-1]
			}
			return done
		})
		_, err := b.Put(w.ctx, "k", "v")
		must.OK(w, err)
		w.leasedKey(b, "k")
		cc.arrive()
		if synctest.Wait(); n != 3 || !b.Holds("k") || w.leasingKeys() != 1 {
			t.Errorf("after %d failures: the hold of another was given up", n)
		}
	})
}

// A request to give up a key may have an unknown outcome.
func TestUnknownAsk(t *testing.T) {
	run(t, func(w *world) {
		a, _ := w.party()
		b, cc := w.party()
		w.leasedKey(a, "k1")
		w.leasedKey(a, "k2")
		asks := 0
		cc.fates(func(_ string, req any) fate {
			if r, ok := req.(*rpcpb.TxnRequest); ok && len(r.Compare) == 0 && asks == 0 {
				asks++
				return late
			}
			return done
		})
		_, err := b.Delete(w.ctx, "k", client.WithPrefix())
		must.OK(w, err)
		if asks != 1 {
			t.Error("nothing was lost")
		}
		w.leasedKey(b, "k1")
		cc.arrive()
		w.leasedKey(b, "k1")
		if synctest.Wait(); !b.Holds("k1") {
			t.Error("a late request asked for a hold that was taken after it")
		}
	})
}

// Concurrent reads of a key share one attempt to hold it, which does not end with the context of
// the first read.
func TestTakeTogether(t *testing.T) {
	run(t, func(w *world) {
		kv, cc := w.party()
		cc.counted(txn)
		cc.cut()
		ctx, cancel := context.WithCancel(w.ctx)
		var wg sync.WaitGroup
		wg.Go(func() {
			if _, err := kv.Get(ctx, "k"); !errors.Is(err, context.Canceled) {
				t.Errorf("%v, want Canceled", err)
			}
		})
		synctest.Wait()
		for range 10 {
			wg.Go(func() { w.want(kv, "k", "") })
		}
		synctest.Wait()
		cancel()
		synctest.Wait()
		cc.heal()
		wg.Wait()
		if n := cc.counted(txn); n != 1 || !kv.Holds("k") {
			t.Errorf("%d transactions to take a key, want 1", n)
		}
	})
}
