package embed_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/member"
)

func TestEachMemberLogsChangesOfMembers(t *testing.T) {
	testenv.SkipLong(t)
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.InfoLevel)
		g := testnode.StartGroup(t, 3, func(cfg *embed.Config) {
			cfg.Logger = zap.New(core).With(zap.String("writer", cfg.Name))
		})
		want := func(writer int, id uint64, changes string) {
			t.Helper()
			var got []string
			for _, e := range logs.FilterMessage("cluster membership changed").All() {
				if f := e.ContextMap(); f["writer"] == testnode.Name(writer) && f["member"] == member.ID(id).String() {
					got = append(got, fmt.Sprint(f["change"]))
				}
			}
			if strings.Join(got, ", ") != changes {
				t.Errorf("member %d has logged %q, want %q", writer, got, changes)
			}
		}
		time.Sleep(10 * time.Second)
		ctx, c := t.Context(), g.Node(0).Client()
		gone := must.Get(c.MemberAddAsLearner(ctx, "http://127.0.0.2:1"))(t).Member.ID
		g.Stop(2)
		time.Sleep(10 * time.Second)
		must.Get(c.MemberUpdate(ctx, gone, "http://127.0.0.3:1"))(t)
		must.Get(c.MemberRemove(ctx, gone))(t)
		if _, err := c.MemberRemove(ctx, gone); err == nil {
			t.Error("a member was removed twice")
		}
		g.Start(2)
		time.Sleep(10 * time.Second)

		var added uint64
		g.Add([]int{0, 1, 2}, func(url string) { added = must.Get(c.MemberAddAsLearner(ctx, url))(t).Member.ID })
		time.Sleep(10 * time.Second)
		must.Get(c.MemberPromote(ctx, added))(t)
		time.Sleep(10 * time.Second)
		for writer := range 3 {
			want(writer, gone, "added, updated, removed")
			want(writer, added, "added, updated, promoted") // the update is its name
		}
		want(3, gone, "added and removed") // a new member begins with a snapshot
		if n := logs.FilterMessage("cluster membership at start").Len(); n != 5 {
			t.Errorf("%d of 5 starts have logged the members", n)
		}
	})
}

func TestLogOfJoiningAndRemovedVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.InfoLevel)
		g := testnode.StartGroup(t, 3, func(cfg *embed.Config) { cfg.Logger = zap.New(core) })
		time.Sleep(10 * time.Second)
		c := g.Node(0).Client()
		var added uint64
		g.Add([]int{0, 1, 2}, func(url string) { added = must.Get(c.MemberAdd(t.Context(), url))(t).Member.ID })
		time.Sleep(10 * time.Second)
		g.Stop(3)
		must.Get(c.MemberRemove(t.Context(), added))(t)
		time.Sleep(10 * time.Second)
		for _, e := range logs.FilterMessageSnippet("cluster membership").All() {
			if line := fmt.Sprint(e.ContextMap()); strings.Contains(line, "learner") {
				t.Errorf("no member is a learner: %s", line)
			}
		}
		removals := logs.FilterField(zap.String("change", "removed"))
		if n := removals.FilterField(zap.String("member-name", testnode.Name(3))).Len(); n != 3 {
			t.Errorf("%d of 3 members have named the removed one", n)
		}
	})
}
