package boot

import (
	"testing"

	"github.com/coordd/coordd/internal/disk/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testlayout"
	"github.com/coordd/coordd/member"
)

func TestEachFileMeetsItsFate(t *testing.T) {
	t.Parallel()
	cfg := founder(t)
	old := startOnce(t, cfg).Meta
	c := autoRejoin{
		Old:     member.ID(old.MemberID),
		New:     7,
		Cluster: member.ID(old.ClusterID),
		Members: []member.Member{{ID: 7, PeerURLs: cfg.PeerURLs}},
	}
	testlayout.CheckSwap(t, cfg.Dir, layout.AutoRejoin, func() {
		lock := must.Get(cfg.Dir.Lock())(t)
		must.OK(t, replaceFiles(cfg, c), lock.Close())
	})
}
