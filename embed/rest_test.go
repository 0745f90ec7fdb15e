package embed_test

import (
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
)

// The test is not parallel, so its bubble is the only one.
func TestGoroutinesWithoutListeners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stacks := make([]byte, 8<<20)
		count := func() int { return strings.Count(string(stacks[:runtime.Stack(stacks, true)]), "synctest bubble") }
		before := count()
		n, err := embed.Start(t.Context(), embed.NewTestConfig(t.TempDir()))
		must.OK(t, err)
		defer func() { must.OK(t, n.Close()) }()
		_, err = n.Client().Put(t.Context(), "k", "v")
		must.OK(t, err)
		time.Sleep(time.Minute)
		synctest.Wait()
		got := count() - before
		if t.Logf("the member has %d goroutines", got); got == 0 || got > 50 {
			t.Error("want 1 to 50")
		}
	})
}
