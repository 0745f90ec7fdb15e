package archive

import (
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// The read replica at a standby site has the only copy of the data. The wiped voters restart automatically after the
// rebuild, and their settings lack its address.
func TestStandbySiteWithoutBackups(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c := joined(t)
	c.Start(t)
	c.AwaitLevel(t)
	main := &cluster.Cluster{Members: slices.Clone(c.Members)}
	standby := cluster.NewMember(t, "r1", "--replica", "--join", main.Members[0].PeerURL)
	c.Members = append(c.Members, standby)
	c.Start(t)
	put(t, c.Native(t, 0), "k", "real")
	wantEverywhere(t, c, "real")
	main.Kill()
	wipe(t, main.Members...)
	refused(t, "this machine has no data", rebuildOn(main.Members[0])...)

	standby.Stop()
	prints(t, "Take the directory "+standby.Dir, rebuildOn(standby)...)
	standby.Restart(t)
	put(t, c.Native(t, 3), "other", "write")
	startAll(t, main.Members...)
	for _, m := range main.Members {
		awaitLog(t, "rejoin --endpoints", m)
	}
	main.Kill()
	for _, m := range main.Members {
		prints(t, "is ready to join", rejoinOn(m, "--endpoints", standby.ClientURL)...)
	}
	c.Start(t)
	wantEverywhere(t, c, "real")
	c.SameHash(t, waitTimeout)
}
