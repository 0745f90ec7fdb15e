package embed

import (
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testlayout"
	"github.com/coordd/coordd/secret"
)

// An embedded member with a secret and a separate WAL rejoins within Start, unless that is turned off.
func TestAutoRejoinWithinStart(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	cfgs := secretMembers(t, 3, secret.New())
	cfg := cfgs[2]
	cfg.WALDir = t.TempDir()
	n := startAll(t, cfgs)[2]
	_, err := n.Client().Put(testContext(t), "k", "v")
	wantNoError(t, err, "put")
	old := n.ID()
	wantNoError(t, n.Close(), "close")
	wantNoError(t, os.Truncate(datadir.Dir{Root: cfg.Dir}.Data(), 9000), "cut the data file")

	cfg.KeepDamagedMember = true
	if _, err := Start(testContext(t), cfg); err == nil || !strings.Contains(err.Error(), "--keep-damaged-member") {
		t.Fatalf("with KeepDamagedMember: %v", err)
	}
	cfg.KeepDamagedMember = false
	n = ready(t, start(t, cfg))
	got, err := n.Client().Get(testContext(t), "k")
	wantNoError(t, err, "get")
	if n.ID() == old || len(got.Kvs) != 1 || n.member.IsLearner() {
		t.Errorf("member %x, which was %x, reads %v", n.ID(), old, got)
	}
	testlayout.Check(t, datadir.Dir{Root: cfg.Dir, WAL: cfg.WALDir})
}
