package embed

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
)

// The other members learn why one of them does not take part, first for its full disk, and then for its lost data.
func TestOthersLearnWhyMemberWaits(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	join := []string{testport.Address(t), testport.Address(t)}
	var cfgs []*Config
	for i, address := range join {
		cfg := NewTestConfig(t.TempDir())
		cfg.Name, cfg.Join, cfg.Expect, cfg.ListenPeerURLs = fmt.Sprint("m", i), join, 2, []string{"http://" + address}
		cfgs = append(cfgs, cfg)
	}
	nodes := startAll(t, cfgs)
	wantNoError(t, nodes[1].Close(), "close")
	learns := func(want string, wait func(context.Context)) {
		t.Helper()
		ctx, stop := context.WithCancel(testContext(t))
		done := make(chan struct{})
		go func() { wait(ctx); close(done) }()
		defer func() { stop(); <-done }()
		for ; ; <-time.After(10 * time.Millisecond) {
			d, err := nodes[0].Client().Describe(ctx, "")
			wantNoError(t, err, "describe until a member reports "+want)
			for _, m := range d.Members {
				if strings.Contains(m.Waiting.GetReason(), want) {
					return
				}
			}
		}
	}
	learns("is full", func(ctx context.Context) {
		_ = awaitSpace(ctx, cfgs[1], syscall.ENOSPC, func(string) (int64, error) { return 0, nil })
	})
	wantNoError(t, os.RemoveAll(cfgs[1].Dir), "remove the data")
	learns("has no data and waits for a cluster", func(ctx context.Context) {
		n, _ := Start(ctx, cfgs[1])
		_ = n.Close()
	})
}
