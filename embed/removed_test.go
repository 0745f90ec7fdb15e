package embed

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestErrRemoved(t *testing.T) {
	testenv.SkipLong(t)
	for _, isDown := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			network := NewNetwork()
			configure := func(dir string, i int) *Config {
				cfg := memberConfig(t, network, dir, i)
				cfg.Logger = zap.NewNop()
				return cfg
			}
			dir := t.TempDir()
			nodes := startAll(t, []*Config{configure(dir, 0), configure(t.TempDir(), 1), configure(t.TempDir(), 2)})
			if isDown {
				must.OK(t, nodes[0].Close())
			}
			time.Sleep(3 * time.Second) // the removal needs members that have been connected for five election timeouts
			must.Get(nodes[1].Client().MemberRemove(t.Context(), nodes[0].ID()))(t)
			<-nodes[0].Done()
			if err := nodes[0].Err(); errors.Is(err, ErrRemoved) == isDown {
				t.Errorf("down is %v, and the node has ended with %v", isDown, err)
			}
			for range 20 {
				if err := nodes[0].WaitReady(t.Context()); err == nil || errors.Is(err, ErrRemoved) == isDown {
					t.Fatalf("down is %v, and WaitReady of the ended node returns %v", isDown, err)
				}
			}

			n, err := Start(t.Context(), configure(dir, 0))
			if err == nil {
				err = n.WaitReady(testContext(t))
				_ = n.Close() // returns the same reason
			}
			if !errors.Is(err, ErrRemoved) || !strings.Contains(err.Error(), "permanently removed") {
				t.Errorf("down is %v, and the next start has ended with %v", isDown, err)
			}
		})
	}
}
