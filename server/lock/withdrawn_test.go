package lock

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
)

// refusing is the store of a member whose disk can hang.
type refusing struct {
	Store
	hangs atomic.Bool
}

func (s *refusing) Txn(ctx context.Context, r *rpcpb.TxnRequest) (*rpcpb.TxnResponse, error) {
	if s.hangs.Load() {
		return nil, errs.Refusal("its disk hangs")
	}
	return s.Store.Txn(ctx, r)
}

// A member whose disk hangs sends its waiters away, and deletes their keys later. Holders keep their lock delay.
func TestWithdrawnMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		store := &refusing{Store: m.node}
		m.Service = New(Options{Store: store, Leases: m.node.Leases(), Hub: m.node.Hub()}) // the other service was not used
		const delay = 2 * time.Second
		holder := m.lease(600)
		m.mustLock(&lockpb.LockRequest{Name: []byte("l"), Lease: holder, LockDelayMs: delay.Milliseconds()})
		waiter := m.later(bg(t), ask1("l", m.lease(600)))
		m.untilQueue("l", 3)
		store.hangs.Store(true)
		m.node.Hub().Suspend(true)
		if o := testbed.Await(t, waiter); !errs.IsRefusal(o.err) {
			t.Fatalf("the waiter got %v", o.err)
		}
		store.hangs.Store(false)
		m.node.Hub().Suspend(false)
		begin := time.Now()
		m.revoke(holder)
		if m.mustLock(ask1("l", m.lease(600))); time.Since(begin) < delay {
			t.Errorf("the next holder came after %v", time.Since(begin))
		}
	})
}

// A waiter gives up while the cluster refuses all writes. Its key must not get the lock afterwards.
func TestWaiterGivesUpDuringAlarm(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		alarm := func(action rpcpb.AlarmRequest_AlarmAction) {
			r := &rpcpb.AlarmRequest{Action: action, Alarm: rpcpb.AlarmType_CORRUPT}
			if _, err := m.node.Alarm(t.Context(), r); err != nil {
				t.Fatal(err)
			}
		}
		m.mustLock(ask1("l", m.lease(600)))
		ctx, giveUp := context.WithCancel(bg(t))
		waiter := m.later(ctx, ask1("l", m.lease(600)))
		m.untilQueue("l", 2)
		alarm(rpcpb.AlarmRequest_ACTIVATE)
		giveUp()
		if o := testbed.Await(t, waiter); o.err == nil {
			t.Fatal("the waiter got the lock")
		}
		time.Sleep(time.Minute)
		alarm(rpcpb.AlarmRequest_DEACTIVATE)
		m.untilQueue("l", 1)
	})
}
