package archive

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// While all members are down, a new cluster is built on the first machine and two others. Then the old ones boot.
func TestRebuiltClusterRaisesTheAlarm(t *testing.T) {
	t.Parallel()
	old := joined(t)
	old.Start(t)
	reused, left := old.Members[0], old.Members[1]
	at := "--endpoints=" + left.ClientURL
	run(t, nil, "put", "k", "old", at)
	old.Kill()
	wipe(t, reused)

	rebuilt := &cluster.Cluster{Members: []*cluster.Member{reused, cluster.NewMember(t, "m4"), cluster.NewMember(t, "m5")}}
	join := reused.PeerURL + "," + rebuilt.Members[1].PeerURL + "," + rebuilt.Members[2].PeerURL
	for _, m := range rebuilt.Members {
		m.Use(cluster.Program(t), "--join", join, "--expect", "3")
	}
	rebuilt.Start(t)
	run(t, nil, "put", "k", "new", "--endpoints", reused.ClientURL)
	(&cluster.Cluster{Members: old.Members[1:]}).Start(t)

	awaitOutput(t, "alarm:SPLIT", "alarm", "list", at)
	awaitOutput(t, "#two-clusters-list-the-same-member", "doctor", at)
	awaitLog(t, "the same name and address", left)
	awaitLog(t, "the same name and address", reused)
	awaitOutput(t, "is healthy", "endpoint", "health", at)
	for _, path := range []string{"/livez", "/readyz", "/health", "/health?serializable=true"} {
		cluster.Eventually(t, waitTimeout, func() error {
			resp := must.Get(http.Get(left.ClientURL + path))(t)
			must.OK(t, resp.Body.Close())
			if resp.StatusCode != http.StatusOK {
				return fmt.Errorf("%s: %s", path, resp.Status)
			}
			return nil
		})
	}

	awaitOutput(t, "removed", "member", "remove", reused.Name, at)
	awaitLog(t, "the conflict with another cluster has ended", left)
	if out := run(t, nil, "alarm", "list", at); strings.Contains(out, "SPLIT") {
		t.Errorf("after the removal: %s", out)
	}
}
