package ctl_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/internal/test/must"
)

// A client that replaces its endpoints must stay in its namespace.
func endpoints(x *cell) {
	must.OK(x, x.c.CheckEndpoints(x.ctx))
	must.OK(x, x.c.Sync(x.ctx))
	must.Get(x.c.Put(x.ctx, "app/a", "1"))(x)
	must.OK(x, x.c.SetEndpoints(x.endpoint))
	equal(x, strings.Join(x.c.Endpoints(), ","), x.endpoint)
	must.Get(x.c.Put(x.ctx, "app/b", "2"))(x)
	x.wantStored("app/", "app/a=1 app/b=2")
}

func borrowedConn(x *cell) {
	opts := []client.Option{client.WithLogger(x.c.Logger())}
	if x.login != "" {
		opts = append(opts, client.WithCredentials(x.login, password))
	}
	inner := must.Get(client.NewFromConn(namespace.Conn(x.c.Conn(), "app/inner/"), opts...))(x)
	rev := must.Get(inner.Put(x.ctx, "a", "1"))(x).Header.Revision
	equal(x, pairs(x.nextEvent(inner.Watch(x.ctx, "", client.WithPrefix(), client.WithRev(rev))).Kv), "a=1")
	must.OK(x, x.c.Close())
	elapse(moment)
	x.wantError(errorOf(inner.Put(x.ctx, "a", "2")), client.ErrClosed)
	x.wantStored("app/", "app/inner/a=1")
}

func drain(x *cell) {
	tracked, done := x.c.Track(x.ctx)
	holder := x.spawn(func(ctx context.Context) error { return concurrency.WithLock(ctx, x.c, "app/lock", block) })
	equal(x, len(x.stored("app/lock/")), 1)
	x.wantError(x.c.Drain(x.briefly()), context.DeadlineExceeded)
	x.wantError(context.Cause(tracked), client.ErrClosed)
	done()
	must.OK(x, x.c.Drain(x.ctx))
	x.wantError(holder.wait(), client.ErrClosed)
	x.wantStored("app/", "")
}

func memberStatus(x *cell) {
	got := must.Get(x.c.Status(x.ctx, x.c.Endpoints()[0]))(x)
	equal(x, got.Header.MemberId, x.member.ID())
	equal(x, got.Leader, x.group.Node(0).ID())
	want := "http://m0:2379"
	if x.proxy {
		want = "http://proxy:2379"
	}
	x.wantText(must.Get(x.c.MemberList(x.ctx))(x), want)
}

func describe(x *cell) {
	got := must.Get(x.c.Describe(x.ctx, ""))(x)
	equal(x, got.Header.MemberId, x.member.ID())
	equal(x, got.AuthEnabled, x.login != "")
}

func activity(x *cell) {
	var got *coorddpb.ActivityResponse
	counting := x.spawn(func(ctx context.Context) (err error) {
		got, err = x.c.Activity(ctx, "", time.Second, 1)
		return err
	})
	must.Get(x.c.Put(x.ctx, "app/a", "1"))(x)
	must.OK(x, counting.wait())
	x.wantText(got.Prefixes, "app/")
}

func hash(x *cell) {
	rev := must.Get(x.c.Put(x.ctx, "app/a", "1"))(x).Header.Revision
	// A hash is local, and a read replica can apply a write before the leader does.
	must.Get(x.outside.Get(x.ctx, "app/a"))(x)
	equal(x, must.Get(x.c.HashKV(x.ctx, "", rev))(x).Hash, must.Get(x.outside.HashKV(x.ctx, "", rev))(x).Hash)
	before := must.Get(x.c.Hash(x.ctx, ""))(x).Hash
	must.Get(x.c.Put(x.ctx, "app/a", "2"))(x)
	if must.Get(x.c.Hash(x.ctx, ""))(x).Hash == before {
		x.Errorf("a put has not changed the hash")
	}
}

func defragment(x *cell) {
	size := func() int64 { return must.Get(x.member.Client().Status(x.ctx, ""))(x).DbSize }
	rev := x.seed("app/a=" + strings.Repeat("v", 100_000) + " app/a=1")
	elapse(time.Second) // the value reaches the data file
	must.Get(x.member.Client().Compact(x.ctx, rev, client.WithPhysical()))(x)
	before := size()
	must.Get(x.c.Defragment(x.ctx, ""))(x)
	if after := size(); after >= before {
		x.Errorf("the file had %d bytes, and has %d", before, after)
	}
	equal(x, x.get("app/a"), "app/a=1")
}

func (x *cell) readSnapshot(s *client.Snapshot, err error) []byte {
	must.OK(x, err)
	defer s.Close()
	return must.Get(io.ReadAll(s))(x)
}

func snapshot(x *cell) {
	must.Get(x.c.Put(x.ctx, "app/saved", "1"))(x)
	if !bytes.Contains(x.readSnapshot(x.c.Snapshot(x.ctx, "")), []byte(x.full("app/saved"))) {
		x.Errorf("the snapshot lacks the full name of a key")
	}
}

func alarms(x *cell) {
	raise := &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_ACTIVATE, MemberID: x.group.Node(0).ID(), Alarm: rpcpb.AlarmType_NOSPACE}
	must.Get(services.NewMaintenanceClient(x.group.Node(0).Conn()).Alarm(x.ctx, raise))(x)
	x.Cleanup(func() { must.Get(x.outside.AlarmDisarm(x.Context(), nil))(x) })
	x.wantText(must.Get(x.c.Alarms(x.ctx))(x), "NOSPACE")
	x.wantError(errorOf(x.c.Put(x.ctx, "app/a", "1")), errs.ErrNoSpace)
	must.Get(x.c.AlarmDisarm(x.ctx, nil))(x)
	must.Get(x.c.Put(x.ctx, "app/b", "2"))(x)
	x.wantStored("app/", "app/b=2")
}

func downgrade(x *cell) {
	x.wantText(must.Get(x.c.Downgrade(x.ctx, rpcpb.DowngradeRequest_VALIDATE, "3.6"))(x).Version, "3.7")
	x.wantError(errorOf(x.c.Downgrade(x.ctx, rpcpb.DowngradeRequest_VALIDATE, "3.1")), errs.ErrInvalidDowngradeTargetVersion)
}

// memberWith returns a member as seen from outside, or nil.
func (x *cell) memberWith(id uint64) *rpcpb.Member {
	for _, m := range must.Get(x.outside.MemberList(x.ctx))(x).Members {
		if m.ID == id {
			return m
		}
	}
	return nil
}

// steady is the time after which a cluster with a new member accepts the next change.
const steady = 6 * time.Second

func members(x *cell) {
	replica := must.Get(x.c.MemberAddAsReplica(x.ctx, "http://absent:2380"))(x).Member.ID
	equal(x, x.memberWith(replica).GetIsReplica(), true)
	must.Get(x.c.MemberUpdate(x.ctx, replica, "http://moved:2380"))(x)
	x.wantText(x.memberWith(replica), "http://moved:2380")
	must.Get(x.c.MemberRemove(x.ctx, replica))(x)
	equal(x, x.memberWith(replica), nil)

	learner := x.addMember(x, x.c.MemberAddAsLearner).ID()
	equal(x, x.memberWith(learner).GetIsLearner(), true)
	elapse(steady)
	must.Get(x.c.MemberPromote(x.ctx, learner))(x)
	equal(x, x.memberWith(learner).GetIsLearner(), false)
	voter := must.Get(x.c.MemberAdd(x.ctx, "http://third:2380"))(x).Member.ID
	x.wantText(x.memberWith(voter), "http://third:2380")
}

func moveLeader(x *cell) {
	second := x.addMember(x, x.outside.MemberAdd)
	elapse(time.Second)
	must.Get(x.c.MoveLeader(x.ctx, "", second.ID()))(x)
	must.Get(x.c.Put(x.ctx, "app/a", "1"))(x)
	equal(x, x.member.Leader(), second.ID())
	x.wantStored("app/", "app/a=1")
}

// Roles have full names on each path.
func usersAndRoles(x *cell) {
	users := x.c.Users()
	must.Get(users.AddWithoutPassword(x.ctx, "ann"))(x)
	must.Get(users.AddRole(x.ctx, "readers"))(x)
	must.Get(users.GrantRole(x.ctx, "ann", "readers"))(x)
	must.Get(users.Grant(x.ctx, "readers", client.PermitRead, "app/a"))(x)
	x.wantText(must.Get(users.Get(x.ctx, "ann"))(x).Roles, "readers")
	x.wantText(must.Get(x.outside.Users().Role(x.ctx, "readers"))(x), `"app/a"`)

	must.Get(users.Revoke(x.ctx, "readers", "app/a"))(x)
	equal(x, len(must.Get(users.Role(x.ctx, "readers"))(x).Perm), 0)
	must.Get(users.RevokeRole(x.ctx, "ann", "readers"))(x)
	equal(x, len(must.Get(users.Get(x.ctx, "ann"))(x).Roles), 0)
	must.Get(users.DeleteRole(x.ctx, "readers"))(x)
	equal(x, slices.Contains(must.Get(users.Roles(x.ctx))(x).Roles, "readers"), false)
	must.Get(users.Delete(x.ctx, "ann"))(x)
	equal(x, fmt.Sprint(must.Get(users.List(x.ctx))(x).Users), "[root]")
}

func authentication(x *cell) {
	users := x.c.Users()
	must.Get(users.Add(x.ctx, "bob", "old"))(x)
	x.Cleanup(func() {
		must.Get(x.outside.Users().Disable(x.Context()))(x)
		must.Get(x.outside.Users().Delete(x.Context(), "bob"))(x)
	})
	must.Get(users.SetPassword(x.ctx, "bob", password))(x)
	must.Get(users.Enable(x.ctx))(x)
	equal(x, must.Get(users.Status(x.ctx))(x).Enabled, true)
	x.wantError(errorOf(x.connect(x, "bob", nil).Get(x.ctx, "app/a")), errs.ErrPermissionDenied)
	users = x.connect(x, "root", nil).Users()
	must.Get(users.Disable(x.ctx))(x)
	equal(x, must.Get(x.outside.Users().Status(x.ctx))(x).Enabled, false)
}

func generations(x *cell) {
	x.addGuest()
	users := x.c.Users()
	issued := must.Get(users.EnsureGeneration(x.ctx, guest))(x)
	equal(x, must.Get(x.outside.Users().Generation(x.ctx, guest))(x), issued)
	equal(x, must.Get(users.RevokeCredentials(x.ctx, guest))(x), true)
	equal(x, must.Get(users.Generation(x.ctx, guest))(x), "")
}

func listQuotas(x *cell) {
	x.fillQuota("app/full/")
	x.wantText(must.Get(x.c.Quotas(x.ctx))(x), `"app/full/"`)
}

func setQuota(x *cell) {
	x.seed("app/few/a=1")
	must.Get(x.c.SetQuota(x.ctx, "app/few/", client.QuotaLimits{Keys: 1}))(x)
	x.wantError(errorOf(x.outside.Put(x.ctx, x.full("app/few/b"), "2")), errs.ErrPrefixQuota)
	equal(x, must.Get(x.c.DeleteQuota(x.ctx, "app/few/"))(x), true)
	x.seed("app/few/b=2")
}

func listOwners(x *cell) {
	x.restrict()
	x.grant(60)
	owners := must.Get(x.c.LeaseOwners(x.ctx))(x)
	equal(x, len(owners), 1)
	equal(x, owners[0].User, guest)
	equal(x, owners[0].Leases, 1)
}

// leaseLimit returns the limit of the guest's leases as seen from outside, or 0.
func (x *cell) leaseLimit() int64 {
	for _, owner := range must.Get(x.outside.LeaseOwners(x.ctx))(x) {
		if owner.User == guest {
			return owner.MaxLeases
		}
	}
	return 0
}

func isolateLeases(x *cell) {
	x.addGuest()
	users := x.c.Users()
	must.Get(users.IsolateLeases(x.ctx, guest, 7))(x)
	equal(x, x.leaseLimit(), 7)
	must.Get(users.ShareLeases(x.ctx, guest))(x)
	equal(x, x.leaseLimit(), 0)
}
