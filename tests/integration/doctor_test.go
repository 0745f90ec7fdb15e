package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/cluster"
)

// A new member cannot describe a cluster with users before it has its snapshot. That is no fault of its endpoint.
func TestDoctorBesideANewMember(t *testing.T) {
	const limit = time.Minute
	old := cluster.NewMember(t, "old", "--snapshot-count=5", "--snapshot-catchup-entries=1", "--max-snapshot-rate=1KiB/s")
	fresh := cluster.NewMember(t, "fresh")
	old.Restart(t)
	run := func(at string, args ...string) (string, int) {
		r := cluster.Run(t, limit, append(args, "--endpoints", at, "--user", "root:secret")...)
		return r.Stdout + r.Stderr, r.Code
	}
	steps := [][]string{{"auth", "enable", "--add-root"}}
	for range 20 {
		steps = append(steps, []string{"put", "k", strings.Repeat("v", 50_000)})
	}
	for _, args := range append(steps, []string{"defrag"}, []string{"member", "add", "fresh", "--learner", "--peer-urls", fresh.PeerURL}) {
		if out, code := run(old.ClientURL, args...); code != 0 {
			t.Fatal(args[0], out)
		}
	}
	fresh.Use(cluster.Program(t), "--initial-cluster-state=existing", fmt.Sprintf("--initial-cluster=old=%s,fresh=%s", old.PeerURL, fresh.PeerURL))
	if err := fresh.Start(); err != nil {
		t.Fatal(err)
	}
	cluster.Eventually(t, limit, func() error {
		if out, _ := run(fresh.ClientURL, "doctor"); !strings.Contains(out, "has not received the users") {
			return fmt.Errorf("at the new member: %s", out)
		}
		if out, _ := run(old.ClientURL+","+fresh.ClientURL, "doctor"); !strings.Contains(out, "snapshot-rate-low") || strings.Contains(out, "endpoint-fails") {
			return fmt.Errorf("at both members: %s", out)
		}
		return nil
	})
}
