package releases

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/tests/cluster"
)

// A release without replicas would admit one as a voter. So the replica waits, and joins after the upgrade.
func TestReplicaWaitsForTheUpgrade(t *testing.T) {
	t.Parallel()
	eachBelow(t, member.LeaseLevel, replicaWaits)
}

func replicaWaits(t *testing.T, r *release) {
	old := cluster.NewMember(t, "old")
	flags := []string{"--join", old.PeerURL, "--expect", "1", often}
	old.Use(r.program(t), flags...)
	old.Restart(t)
	const waits = "replicas wait for format level 4"
	replica := cluster.NewMember(t, "replica", "--join", old.PeerURL, "--replica")
	add := cluster.Run(t, limit, "member", "add", "r", "--replica", "--peer-urls", replica.PeerURL, "--endpoints", old.ClientURL)
	if add.Code == 0 || !strings.Contains(add.Stderr, waits) {
		t.Errorf("member add: %+v", add)
	}
	must.OK(t, replica.Start())
	cluster.Eventually(t, limit, func() error {
		if !strings.Contains(replica.Log(), waits) {
			return fmt.Errorf("the log is %s", replica.Log())
		}
		return nil
	})
	old.Stop()
	old.Use(cluster.Program(t), flags...)
	old.Restart(t)
	must.OK(t, replica.WaitReady(limit))
	out := cluster.Run(t, limit, "member", "list", "-w", "json", "--endpoints", replica.ClientURL).Stdout
	if strings.Count(out, `"peerURLs"`) != 2 || !strings.Contains(out, `"isReplica":true`) {
		t.Errorf("the members are %s", out)
	}
}
