package boot

import (
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
)

// A command restores the data, but the clock at the first start decides the revision and the term.
func TestFirstStartWarnsOfTheClock(t *testing.T) {
	const day = 24 * time.Hour
	for age, want := range map[time.Duration]int{-day: 1, day: 0, 3000 * day: 1} {
		cfg := founder(t)
		n := must.Get(datadir.ParseFounder(cfg.Name, cfg.InitialCluster, "", cfg.PeerURLs))(t)
		n.Successor = true
		n.Fill = func(path string) error {
			m := must.Get(apply.Open(path, apply.Options{}))(t)
			m.Times.Mark(1, time.Now().Add(-age).UnixMilli())
			must.OK(t, m.Commit(true))
			return m.Close()
		}
		must.OK(t, cfg.Dir.Restore(n, datadir.Options{}))
		core, logs := observer.New(zap.WarnLevel)
		cfg.Logger = zap.New(core)
		startOnce(t, cfg)
		if got := logs.FilterMessageSnippet("the clock may be wrong").Len(); got != want {
			t.Errorf("data of %v ago: got %d warnings, want %d", age, got, want)
		}
	}
}
