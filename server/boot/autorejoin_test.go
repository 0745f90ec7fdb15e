package boot

import (
	"testing"

	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testlayout"
)

func TestEachFileMeetsItsFate(t *testing.T) {
	t.Parallel()
	cfg, c := admitted(t)
	testlayout.CheckSwap(t, cfg.Dir, layout.AutoRejoin, func() {
		lock := must.Get(cfg.Dir.Lock())(t)
		must.OK(t, replaceFiles(cfg, c), lock.Close())
	})
}
