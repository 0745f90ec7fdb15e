package membership

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/member"
)

// leveled is a cluster whose voters accept level 3.
type leveled struct {
	*cluster
	learner *peerpb.InfoResponse // nil if it does not answer
	grows   bool                 // a silent member was added, which the leader has not applied yet
	raises  []member.Level
}

func (c *leveled) Info(_ context.Context, to uint64, _ *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
	switch {
	case to < 4:
		return &peerpb.InfoResponse{MemberId: to, Level: 3}, nil
	case to == 4 && c.learner != nil:
		return c.learner, nil
	}
	return nil, errors.New("no answer")
}

func (c *leveled) LinearizableWait(context.Context) (err error) {
	if c.grows {
		_, err = c.set.ApplyChange(member.NewAdd(member.Request{}, member.Member{ID: 5}, 0))
	}
	return err
}

func (c *leveled) Propose(_ context.Context, r *requestpb.InternalRaftRequest) (any, error) {
	raise, _ := member.ParseRaise(r.ClusterVersionSet.Ver)
	c.set.Raise(raise)
	c.raises = append(c.raises, raise.Level)
	return nil, nil
}

func TestLevels(t *testing.T) {
	accepts := func(level uint32) *peerpb.InfoResponse { return &peerpb.InfoResponse{MemberId: 4, Level: level} }
	for name, c := range map[string]struct {
		leveled
		from, holds member.Level
		follows     bool
		want        []member.Level // the raises
		reason      string
	}{
		"all accept":           {leveled: leveled{learner: accepts(3)}, want: []member.Level{3}},
		"from level 2":         {leveled: leveled{learner: accepts(3)}, from: 2, want: []member.Level{3}},
		"learner of level 2":   {leveled: leveled{learner: accepts(2)}, want: []member.Level{2}, reason: "(4) has an older release"},
		"leader holds level 2": {leveled: leveled{learner: accepts(3)}, holds: 2, want: []member.Level{2}},
		"newer learner":        {leveled: leveled{learner: accepts(4)}, want: []member.Level{3}},
		"follower":             {leveled: leveled{learner: accepts(2)}, follows: true},
		"leader holds":         {leveled: leveled{learner: accepts(2)}, holds: 1},
		"learner holds":        {leveled: leveled{learner: accepts(1)}, reason: "holds the level"},
		"old learner":          {leveled: leveled{learner: accepts(0)}, reason: "(4) has an older release"},
		"silent learner":       {reason: "(4) does not answer"},
		"stranger answers":     {leveled: leveled{learner: &peerpb.InfoResponse{MemberId: 9, Level: 2}}, reason: "(4) does not answer"},
		"member was added":     {leveled: leveled{learner: accepts(2), grows: true}, reason: "(5) does not answer"},
	} {
		t.Run(name, func(t *testing.T) {
			var m *Membership
			m, c.cluster = newMembership(t)
			c.set.SetVersion("3.7.0")
			core, logs := observer.New(zap.InfoLevel)
			m.Log, m.Logger = &c.leveled, zap.New(core)
			close(m.ready)
			l := &Versions{Membership: m, Accepted: cmp.Or(c.holds, 3), Informant: &c.leveled, IsLeader: func() bool { return !c.follows }, Interval: 5 * time.Second}
			c.set.Raise(member.Raise{Level: c.from, Origin: 7, Version: "3.7.0"})
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if err := l.RunLevels(ctx); err != nil {
					t.Fatal(err)
				}
			})
			if !slices.Equal(c.raises, c.want) || (c.set.Origin() != 0) != (c.want != nil) || c.set.Version() != "3.7.0" {
				t.Errorf("raises %d, origin %x, version %q", c.raises, c.set.Origin(), c.set.Version())
			}
			explains := logs.Filter(func(e observer.LoggedEntry) bool {
				reason, _ := e.ContextMap()["reason"].(string)
				return strings.Contains(reason, c.reason)
			})
			if c.reason != "" && explains.Len() != 1 {
				t.Errorf("want %q once in the log: %v", c.reason, logs.All())
			}
		})
	}
}
