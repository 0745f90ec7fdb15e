package embed

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/secret"
)

// nextExpiry returns the value of the metric for credentials, or 0.
func nextExpiry(t *testing.T, n *Node) int64 {
	registry := prometheus.NewPedanticRegistry()
	wantNoError(t, n.tls.registerExpiry(registry), "register")
	families, err := registry.Gather()
	wantNoError(t, err, "gather")
	if len(families) == 0 {
		return 0
	}
	return int64(families[0].Metric[0].GetGauge().GetValue())
}

func putWith(t *testing.T, n *Node, secrets []byte, claim secret.Claim) {
	v := visit(t, n.ClientURLs()[0], issued(t, secrets, claim))
	defer v.conn.Close()
	_, err := services.NewKVClient(v.conn).Put(testContext(t), &rpcpb.PutRequest{Key: []byte("k")})
	wantNoError(t, err, "put")
}

// ageRecord changes the saved certificate to one that was issued a year ago, and used last an hour ago.
func ageRecord(t *testing.T, c *Config) {
	saved, _, err := vfs.ReadState[secret.Saved](vfs.OS(), c.recordPath())
	if err != nil || len(saved.Used) != 1 {
		t.Fatalf("the file has %+v: %v", saved, err)
	}
	u, then := &saved.Used[0], time.Now().Add(-time.Hour).UnixMilli()
	u.Issued, u.First, u.Opened, u.Last = time.Now().AddDate(-1, 0, 0).UnixMilli(), then, then, then
	wantNoError(t, vfs.WriteState(vfs.OS(), c.recordPath(), saved), "write the record")
}

func TestExpiryOutlastsRestartUntilRenewal(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	secrets := secret.New()
	cfgs := secretMembers(t, 3, secrets)
	nodes := startAll(t, cfgs)
	claim := newUser(t, nodes[0], "shop")
	if putWith(t, nodes[0], secrets, claim); nextExpiry(t, nodes[0]) != 0 {
		t.Error("new credentials are due")
	}
	wantNoError(t, nodes[0].Close(), "close")
	ageRecord(t, cfgs[0])
	n := ready(t, start(t, cfgs[0]))
	if n.findReplaced(); nextExpiry(t, n) != claim.Expiry.Unix() {
		t.Errorf("after a restart, the metric is %d, want %d", nextExpiry(t, n), claim.Expiry.Unix())
	}
	putWith(t, nodes[1], secrets, claim)
	awaitTrue(t, "the end of the metric after a renewal at another member", func() bool {
		n.findReplaced()
		return nextExpiry(t, n) == 0
	})
}

func TestReportOfCredentialsIsBounded(t *testing.T) {
	t.Parallel()
	secrets := secret.New()
	n := ready(t, start(t, secretMembers(t, 1, secrets)[0]))
	putWith(t, n, secrets, newUser(t, n, "shop"))
	s := n.tls.secret
	used, _ := s.gate.Uses(s.source.Known())
	var many secret.Saved
	for i := range secret.MaxReported + 1 {
		u := used[0]
		u.Expiry += int64(i)
		many.Used = append(many.Used, u)
		u.User, u.Refusal = fmt.Sprint(i), "revoked"
		many.Refused = append(many.Refused, u)
	}
	s.gate.Restore(many)
	got := n.member.Describe(testContext(t)).Members[0].Report.Setup
	if len(got.Credentials) != secret.MaxReported || len(got.RefusedCredentials) != secret.MaxReported {
		t.Errorf("the report has %d used and %d refused credentials", len(got.Credentials), len(got.RefusedCredentials))
	}
}

func TestUnusableRecordStopsNothing(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	secrets := secret.New()
	cfg := secretMembers(t, 1, secrets)[0]
	n := ready(t, start(t, cfg))
	claim := newUser(t, n, "shop")
	wantNoError(t, n.Close(), "close")
	wantNoError(t, os.WriteFile(cfg.recordPath(), []byte("damaged"), 0o600), "damage the file")
	wantNoError(t, os.Mkdir(cfg.recordPath()+vfs.StateTempSuffix, 0o700), "prevent writes")
	n = ready(t, start(t, cfg))
	putWith(t, n, secrets, claim)
	if used, _ := secret.Reported(n.member.Describe(testContext(t)).Members); len(used) != 1 {
		t.Errorf("the report has %v", used)
	}
	wantNoError(t, os.Remove(cfg.recordPath()+vfs.StateTempSuffix), "permit writes")
	wantNoError(t, n.Close(), "close")
	ageRecord(t, cfg) // fails unless the file is whole again
}
