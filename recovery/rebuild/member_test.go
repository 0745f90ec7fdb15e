//go:build unix

package rebuild_test

import (
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/recovery/rebuild"
)

func TestMain(m *testing.M) {
	rebuild.RunMember = func(t *testing.T, d datadir.Dir, use func(*client.Client)) {
		cfg := embed.NewConfig()
		cfg.Dir, cfg.WALDir = d.Root, d.WAL
		node := must.Get(embed.Start(t.Context(), cfg))(t)
		defer func() { must.OK(t, node.Close()) }()
		testnode.AwaitLeaseLevel(t, node.Client()) // a new cluster dates no write before that
		use(node.Client())
	}
	m.Run()
}
