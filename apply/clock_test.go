package apply_test

import (
	"testing"
	"time"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
)

// restoredAt returns the first revision of a cluster that is restored from data with a level and a revision.
func restoredAt(t *testing.T, level member.Level, revision int64, now time.Time) int64 {
	t.Helper()
	r := newReplica(t)
	must.OK(t, r.m.KV.Raise(revision))
	r.m.Members.SetLevel(level)
	must.OK(t, r.m.Found(0, 0, []member.Member{{ID: 1}}, true))
	r.close()
	r.open()
	first := setVersion("3.7.0", 1)
	first.ClusterVersionSet.Revision = apply.FirstRevision(r.m.Members.Level(), r.m.KV.Revision(), now)
	r.do(first)
	r.m.Publish()
	return r.m.KV.Revision()
}

func TestRestoreTwice(t *testing.T) {
	now := time.Date(2027, 3, 1, 0, 0, 0, 0, time.UTC)
	short, long := apply.ShortClock.At(now), now.Unix()<<20
	for name, c := range map[string]struct {
		level           member.Level
		revision, above int64
		years           int
	}{
		"never raised":            {level: 2, revision: 100},
		"in 2072":                 {level: 2, revision: 100, years: 45},
		"just raised":             {level: 2, revision: short - 10},
		"upgraded after a raise":  {level: 2, revision: long - 10, above: long},
		"ahead of both clocks":    {level: 2, revision: long + 1<<41, above: long},
		"level 1":                 {level: 1, revision: 100, above: long},
		"level 1, just raised":    {level: 1, revision: long - 10, above: long + 1<<40},
		"level 1, raised 3 times": {level: 1, revision: long + 1<<41, above: long + 3<<40},
	} {
		at := now.AddDate(c.years, 0, 0)
		first, second := restoredAt(t, c.level, c.revision, at), restoredAt(t, c.level, c.revision, at.Add(100*time.Millisecond))
		if first <= c.revision || first < c.above || second < first+6500 || c.above == 0 && second >= 1e14 {
			t.Errorf("%s: revision %d continues at %d, and 100 ms later at %d", name, c.revision, first, second)
		}
	}
}

func TestShortClockCannotLower(t *testing.T) {
	r := newReplica(t)
	must.OK(t, r.m.KV.Raise(1<<50))
	r.m.Publish()
	if err := r.m.SetClock(apply.ShortClock); err == nil {
		t.Error("the short clock is accepted for a revision of 16 digits")
	}
	r.m.Members.SetLevel(member.MaxLevel)
	if err := r.m.SetClockKeepingLevel(apply.ShortClock); err == nil {
		t.Error("the short clock is accepted for a revision of 16 digits if the level is kept")
	}
}

func TestEtcdClockIsShortIfTheRevisionFits(t *testing.T) {
	now := time.Date(2030, 3, 1, 0, 0, 0, 0, time.UTC)
	for revision, want := range map[int64]apply.Clock{100: apply.ShortClock, 1e14 - 1: apply.LongClock, 1e15: apply.LongClock} {
		r := newReplica(t)
		must.OK(t, r.m.KV.Raise(revision))
		r.m.Publish()
		r.m.Members.SetLevel(member.FirstLevel)
		must.OK(t, r.m.SetClockKeepingLevel(apply.EtcdClock))
		if got := apply.FirstRevision(r.m.Members.Level(), revision, now); got != want.At(now) {
			t.Errorf("revision %d continues at %d, want the %s clock", revision, got, want)
		}
	}
}

func TestClockThatKeepsTheLevel(t *testing.T) {
	now := time.Date(2072, 3, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		clock       apply.Clock
		level, want member.Level
		revision    int64
	}{
		{apply.ShortClock, 1, 2, 100}, // level 1 lacks this clock
		{apply.ShortClock, 4, 4, 100},
		{apply.LongClock, 1, 1, 100},
		{apply.LongClock, 2, 2, 100},
		{apply.LongClock, 4, 4, apply.ShortClock.At(now) - 10},
		{apply.LongClock, 4, 4, apply.LongClock.At(now) - 10},
	} {
		r := newReplica(t)
		must.OK(t, r.m.KV.Raise(c.revision))
		r.m.Publish()
		r.m.Members.SetLevel(c.level)
		must.OK(t, r.m.SetClockKeepingLevel(c.clock))
		must.OK(t, r.m.Found(0, 0, []member.Member{{ID: 1}}, true))
		r.close()
		r.open()
		level := r.m.Members.Level()
		if first := apply.FirstRevision(level, r.m.KV.Revision(), now); level != c.want || first != c.clock.At(now) {
			t.Errorf("%+v: level %d and revision %d, but the clock is at %d", c, level, first, c.clock.At(now))
		}
	}
}

// A permission that etcd has stored twice becomes one, in a new cluster and in one that is upgraded.
func TestDoubledPermission(t *testing.T) {
	for name, merge := range map[string]func(r *replica){
		"restored": func(r *replica) { must.OK(t, r.m.Found(0, 0, []member.Member{{ID: 1}}, false)) },
		"upgraded": func(r *replica) { r.do(raise(2, 1)) },
		"stopped at the raise": func(r *replica) {
			r.m.Members.SetVersion(raise(2, 1).ClusterVersionSet.Ver)
			must.OK(t, r.m.Commit(true))
			r.close()
			r.open()
		},
	} {
		r := newReplica(t)
		etcd, key := auth.Etcd{Store: r.m.Auth}, []byte("a")
		must.OK(t, etcd.AddRole("r"))
		for _, p := range []*authpb.Permission{{Key: key, RangeEnd: []byte("b")}, {Key: key}, {Key: key, PermType: authpb.Permission_WRITE}} {
			must.OK(t, etcd.GrantPermission("r", p))
		}
		merge(r)
		if all, _ := r.m.Auth.Current().Permissions("r"); len(all) != 2 || all[0].PermType != authpb.Permission_READWRITE {
			t.Errorf("%s: the role has %v", name, all)
		}
		r.do(&requestpb.InternalRaftRequest{AuthRoleRevokePermission: &rpcpb.AuthRoleRevokePermissionRequest{Role: "r", Key: key}})
		if all, _ := r.m.Auth.Current().Permissions("r"); len(all) != 1 || len(all[0].RangeEnd) == 0 {
			t.Errorf("%s: after the revoke, the role has %v", name, all)
		}
	}
}
