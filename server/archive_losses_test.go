package server

import (
	"context"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// hidingStore lists no logs while hides is set.
type hidingStore struct {
	archive.Store
	hides atomic.Bool
}

func (s *hidingStore) List(ctx context.Context, folder, after string) iter.Seq2[archive.Object, error] {
	if s.hides.Load() && strings.HasSuffix(folder, "/log/") {
		return func(func(archive.Object, error) bool) {}
	}
	return s.Store.List(ctx, folder, after)
}

// Each new snapshot makes a restore complete for a moment, but the next write is hidden again.
func TestRecurringLossKeepsTheVerdictBad(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const review = time.Second
		c, store := newCluster(t, 1), &hidingStore{Store: must.Get(archive.Access{URL: t.TempDir()}.Open(nil))(t).Store}
		core, log := observer.New(zap.InfoLevel)
		c.cfgs[0].Logger = zap.New(zapcore.NewTee(core, c.cfgs[0].Logger.Core()))
		c.cfgs[0].Archive.Archive = &archive.Archive{Store: store, Location: "s3://hiding"}
		c.cfgs[0].Archive.Review, c.cfgs[0].Archive.Interval = review, review/4
		c.run()
		// works writes once in each of some reviews, and returns how often the verdict was good.
		works := func(reviews int) (good int) {
			for range reviews {
				put(t, c.nodes[0], "k", "v")
				for range 10 {
					if time.Sleep(review / 10); c.nodes[0].archiveReport().Verdict.Problem == "" {
						good++
					}
				}
			}
			return good
		}
		if works(3) == 0 {
			t.Fatal("the archive does not work")
		}
		store.hides.Store(true)
		works(4)
		if good := works(30); good > 0 {
			t.Errorf("the verdict was good %d times", good)
		}
		if n := log.FilterMessageSnippet("wrote a snapshot").Len(); n > 9 {
			t.Errorf("the leader has written %d snapshots in 37 reviews", n)
		}
		store.hides.Store(false)
		if works(50) > 0 || !strings.Contains(c.nodes[0].archiveReport().Verdict.Problem, "lost objects repeatedly") {
			t.Errorf("soon after the last loss, the verdict is %v", c.nodes[0].archiveReport().Verdict)
		}
		if works(15) == 0 {
			t.Errorf("long after the last loss, the verdict is %v", c.nodes[0].archiveReport().Verdict)
		}
	})
}
