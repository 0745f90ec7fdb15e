//go:build unix

package rebuild

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/recovery/order"
)

func TestOccupantShowsAnInterruptedCommand(t *testing.T) {
	m := Machine{Dir: datadir.Dir{Root: t.TempDir()}, PeerURLs: []string{"http://here:2380"}}
	if got := must.Get(m.Occupant(t.Context()))(t); !got.Vacant || got.Staged {
		t.Errorf("an empty directory: got %+v", got)
	}
	for _, staged := range []string{layout.NewMember, filepath.Join(layout.NewMember, layout.Member)} {
		must.OK(t, os.Mkdir(filepath.Join(m.Dir.Root, staged), 0o700))
		if got := must.Get(m.Occupant(t.Context()))(t); !got.Vacant || !got.Staged {
			t.Errorf("with %s: got %+v", staged, got)
		}
	}
}

func TestOrderHasTheAddressOfAReplica(t *testing.T) {
	source := crashedMember(t, func(*client.Client) {}).Data()
	m := machineAt(datadir.Dir{Root: t.TempDir()}, nil)
	m.PeerURLs = []string{"https://far:2380"}
	for replica, want := range map[bool]string{false: "", true: "far:2380"} {
		m.Replica = replica
		plan := must.Get(Rebuild(t.Context(), m, Options{DryRun: true, Use: source}))(t)
		if got := must.Get(order.Parse(plan.Order))(t); got.Address != want {
			t.Errorf("replica %t: got %s", replica, plan.Order)
		}
	}
}

func TestPreviewHasTheSessionsWhileTheClusterServes(t *testing.T) {
	d, s := stoppedMember(t)
	m := machineAt(datadir.Dir{Root: t.TempDir()}, &peerpb.InfoResponse{ClusterId: uint64(s.cluster), Origin: s.Origin, Leader: 1})
	m.PeerURLs = []string{"http://here:2380"}
	plan, err := Rebuild(t.Context(), m, Options{DryRun: true, Use: d.Data()})
	if ruleOf(err) != ruleServes || plan.Order == "" || plan.Sessions == nil {
		t.Errorf("got the order %q, the sessions %v, and %v", plan.Order, plan.Sessions, err)
	}
}

func TestNoOrderForDataThatHaveNeverStarted(t *testing.T) {
	d, _ := stoppedMember(t)
	backup := filepath.Join(t.TempDir(), "backup.db")
	copyData(t, d, backup)
	putEmbedded(t, d)
	check := func(state string, want bool) {
		t.Helper()
		o := Options{Use: backup, DryRun: true}
		if plan := must.Get(Rebuild(t.Context(), machineAt(d, nil), o))(t); (plan.Order != "") != want {
			t.Errorf("%s: got the order %q", state, plan.Order)
		}
	}
	check("before the rebuild", true)
	must.Get(Rebuild(t.Context(), machineAt(d, nil), Options{Use: d.Data(), Force: true}))(t)
	check("an unused result", false)
	// Without its receipt, the result is like that of a restore.
	must.OK(t, os.Remove(filepath.Join(d.Member(), receiptFile)))
	check("restored data", false)
}

// A restored member that runs without a quorum has no origin yet.
func TestNoOrderForARunningMemberWithoutAnOrigin(t *testing.T) {
	d, s := stoppedMember(t)
	backup := filepath.Join(t.TempDir(), "backup.db")
	copyData(t, d, backup)
	lock := must.Get(d.Lock())(t)
	defer lock.Close()
	for origin, want := range map[uint64]bool{s.Origin: true, 0: false} {
		m := machineAt(d, &peerpb.InfoResponse{
			ClusterId: uint64(s.cluster),
			MemberId:  uint64(s.id),
			Origin:    origin,
			Members:   []*rpcpb.Member{{ID: uint64(s.id)}},
		})
		m.Name = "m1"
		m.PeerURLs = []string{"http://here:2380"}
		plan, err := Rebuild(t.Context(), m, Options{Use: backup, DryRun: true})
		if (plan.Order != "") != want || plan.IgnoresOrders == want {
			t.Errorf("origin %x: got the order %q, and %v", origin, plan.Order, err)
		}
	}
}
