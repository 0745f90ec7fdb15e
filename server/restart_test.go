package server

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/verify"
)

// A member with much data starts from its saved index. It still finds a page that was damaged while it was down,
// stops, and does not start again.
func TestRestartWithSavedIndex(t *testing.T) {
	testenv.SkipLong(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		core, logs := observer.New(zap.InfoLevel)
		c.cfgs[0].Logger, c.cfgs[0].UnsafeNoFsync, c.cfgs[0].Verify = zap.New(core), true, verify.All
		n, path := c.run().nodes[0], c.cfgs[0].dir().Data()
		filler := strings.Repeat("v", 1<<20)
		for i := range 65 {
			put(t, n, fmt.Sprintf("key-%02d", i), filler)
		}
		c.eventually("the saved index", func() error {
			if logs.FilterMessage("saved the index").Len() == 0 {
				return errors.New("not saved")
			}
			return nil
		})
		put(t, n, "later", "value")
		c.stop(0)
		n = c.start(0)
		c.ready(n)
		if logs.FilterMessage("loaded the saved index").Len() != 1 {
			t.Fatalf("the saved index is not used: %v", logs.FilterMessageSnippet("index").All())
		}
		if get(t, n, "later", false) != "value" || get(t, n, "key-30", false) != filler {
			t.Fatal("wrong values")
		}
		c.stop(0)

		changeFile(t, path, "_\x00\x00\x00\x00\x00\x00\x00\x00\x0a\x06key-30", "!\x00\x00\x00\x00\x00\x00\x00\x00\x0a\x06key-30")
		c.cfgs[0].Verify = verify.Cheap
		c.listen(0)
		n, err := Open(t.Context(), c.cfgs[0])
		if err == nil { // or else Open has read that leaf, because free pages follow it
			read := &rpcpb.RangeRequest{Key: []byte("key-30"), Serializable: true}
			if _, err := n.Range(t.Context(), read, func([]byte) error { return nil }); err == nil {
				t.Error("the damaged row is served")
			}
			<-n.Done()
			if _, ok := errors.AsType[*backend.DamagedError](n.Close()); !ok || !strings.Contains(n.Err().Error(), "page ") {
				t.Errorf("the member has ended with %v", n.Err())
			}
		}
		if _, err := os.Stat(path + ".index"); err == nil {
			t.Error("the saved index is kept")
		}
		c.cfgs[0].PeerListeners = nil
		c.listen(0)
		if _, err := Open(t.Context(), c.cfgs[0]); err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("the next start: %v", err)
		}
	})
}
