package leasing_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/leasing"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// fillPrefix makes the member refuse all puts below "l", which includes the leasing prefix.
func (w *world) fillPrefix() {
	testnode.AwaitLeaseLevel(w, w.plain)
	must.Get(w.plain.SetQuota(w.ctx, "l", client.QuotaLimits{Bytes: 1}))(w)
}

// fillStore makes the member refuse all puts.
func (w *world) fillStore() {
	alarm := &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_ACTIVATE, MemberID: w.node.ID(), Alarm: rpcpb.AlarmType_NOSPACE}
	must.Get(services.NewMaintenanceClient(w.node.Conn()).Alarm(w.ctx, alarm))(w)
}

func TestDeleteAtFullQuota(t *testing.T) {
	for _, fill := range []func(*world){(*world).fillPrefix, (*world).fillStore} {
		for _, opts := range [][]client.DeleteOption{nil, {client.WithPrefix()}} {
			run(t, func(w *world) {
				a, _ := w.party()
				b, _ := w.party()
				must.Get(a.Put(w.ctx, "log", "v"))(w)
				w.leasedKey(a, "log")
				fill(w)
				if _, err := b.Put(w.ctx, "log", "w"); !errors.Is(err, errs.ErrNoSpace) || !a.Holds("log") {
					w.Fatalf("a put must fail and leave the hold: %v", err)
				}
				must.Get(b.Delete(w.ctx, "lone", opts...))(w)
				if r := must.Get(b.Delete(w.ctx, "log", opts...))(w); r.Deleted != 1 {
					w.Errorf("%d keys were deleted", r.Deleted)
				}
				w.want(a, "log", "")
			})
		}
	}
}

func TestRecallKeyWaitsForHolderThatIsCutOff(t *testing.T) {
	run(t, func(w *world) {
		a, cc := w.party()
		b, _ := w.party()
		for range 2 { // the next lease has a recall key, too
			w.leasedKey(a, "log")
			w.fillPrefix()
			cc.cut()
			must.Get(b.Delete(w.ctx, "log"))(w)
			if a.Holds("log") {
				w.Fatal("the key was deleted while its holder could read it from memory")
			}
			cc.heal()
			elapse(time.Minute)
			must.Get(w.plain.DeleteQuota(w.ctx, "l"))(w)
		}
	})
}

func TestHolderWithoutRecallKey(t *testing.T) {
	run(t, func(w *world) {
		b, _ := w.party()
		lease := must.Get(w.plain.Grant(w.ctx, 600))(w)
		must.Get(w.plain.Put(w.ctx, prefix+"log", "", client.WithLease(client.LeaseID(lease.ID))))(w)
		w.fillPrefix()
		if _, err := b.Delete(w.ctx, "log"); !errors.Is(err, errs.ErrNoSpace) || !errors.Is(err, leasing.ErrHeld) {
			w.Errorf("got %v", err)
		} else if !strings.Contains(err.Error(), "etcd's client") {
			w.Errorf("the error does not name the cause: %v", err)
		}
	})
}

// user returns a KV of a new user with isolated leases, who may write the keys with some prefixes.
func (w *world) user(name string, prefixes ...string) *leasing.KV {
	users := w.plain.Users()
	must.Get(users.Add(w.ctx, name, "p"))(w)
	must.Get(users.AddRole(w.ctx, name))(w)
	must.Get(users.GrantRole(w.ctx, name, name))(w)
	must.Get(users.IsolateLeases(w.ctx, name, 10))(w)
	for _, p := range prefixes {
		must.Get(users.Grant(w.ctx, name, client.PermitReadWrite, p, client.WithPrefix()))(w)
	}
	kv := must.Get(leasing.New(w.ctx, w.login(name), prefix))(w)
	w.Cleanup(func() { kv.Close() })
	return kv
}

func (w *world) login(name string) *client.Client {
	c := must.Get(client.NewFromConn(w.node.Conn(), client.WithCredentials(name, "p")))(w)
	w.Cleanup(func() { _ = c.Close() })
	return c
}

func TestRecallKeysWithPermissions(t *testing.T) {
	run(t, func(w *world) {
		testnode.AwaitLeaseLevel(w, w.plain)
		must.Get(w.plain.Users().Add(w.ctx, "root", "p"))(w)
		must.Get(w.plain.Users().GrantRole(w.ctx, "root", "root"))(w)
		must.Get(w.plain.Users().Enable(w.ctx))(w)
		w.plain = w.login("root")
		a, b, narrow := w.user("a", "l"), w.user("b", "l"), w.user("narrow", "log", prefix+"log")
		w.leasedKey(a, "log1")
		if w.want(narrow, "log2", ""); !narrow.Holds("log2") {
			w.Fatal("a user who may not create a bell holds no key")
		}
		w.fillPrefix()
		if _, err := narrow.Delete(w.ctx, "log1"); !errors.Is(err, leasing.ErrHeld) {
			w.Errorf("a user who may not ring gets %v", err)
		}
		must.Get(b.Delete(w.ctx, "log1"))(w)
	})
}

// etcd applies the write that exceeds its quota, and then returns ErrNoSpace.
func TestWriteAppliedDespiteNoSpace(t *testing.T) {
	run(t, func(w *world) {
		a, cc := w.party()
		must.Get(a.Put(w.ctx, "log", "old"))(w)
		w.leasedKey(a, "log")
		cc.fates(func(method string, _ any) fate {
			if method == txn {
				return overQuota
			}
			return done
		})
		if _, err := a.Put(w.ctx, "log", "new"); !errors.Is(err, errs.ErrNoSpace) {
			w.Fatalf("got %v", err)
		}
		cc.fates(nil)
		w.want(a, "log", "new")
	})
}
