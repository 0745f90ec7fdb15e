package server

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/embed/inproc"
	"github.com/coordd/coordd/internal/doctor"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/server/internal/replica"
	"github.com/coordd/coordd/server/internal/scrub"
	"github.com/coordd/coordd/server/rpc"
)

// These tests produce the findings of coordd doctor that need a broken disk or member. Package ctl has the others.

// quickly is how much faster than in a real cluster the samples age in these tests.
const quickly = 50

// sampled returns a cluster that takes its samples quickly.
func sampled(c *cluster) *cluster {
	for i := range c.cfgs {
		c.cfgs[i].tuning.sample = 5 * time.Second / quickly
	}
	return c
}

// finds waits until the description by n has a finding, or lacks it. It calls meanwhile before each look.
func (c *cluster) finds(n *Node, check string, want bool, meanwhile ...func()) {
	c.t.Helper()
	c.eventually(fmt.Sprint("the finding ", check, " is ", want), func() error {
		for _, f := range meanwhile {
			f()
		}
		d := n.Describe(c.t.Context())
		for _, m := range d.Members {
			for _, s := range m.Report.GetSamples() {
				s.AgeMs *= quickly
			}
		}
		found := doctor.Examine([]doctor.Answer{{Description: d}}, nil)
		if slices.ContainsFunc(found, func(f doctor.Finding) bool { return f.Check == check }) != want {
			return fmt.Errorf("%+v", found)
		}
		return nil
	})
}

// tryPut returns a function that writes through n, and does not wait long for the result.
func (c *cluster) tryPut(n *Node) func() {
	return func() { _, _ = n.Put(within(c.t, 200*time.Millisecond), putRequest("k", "v")) }
}

// A member with a hanging disk describes the cluster, and so do the others.
func TestDescribeHangingDisk(t *testing.T) {
	t.Parallel()
	for _, disk := range []string{"WAL", "data file"} {
		c, disks := stuckCluster(t)
		writeUntil(t, c.nodes[0], disks[0].stick(disk))
		c.finds(c.nodes[0], "disk-hangs", true)
		c.finds(c.nodes[1], "disk-hangs", true)
		disks[0].free()
		c.finds(c.nodes[0], "disk-hangs", false)
		c.stopAll()
	}
}

func TestDescribeSlowDisk(t *testing.T) {
	t.Parallel()
	c, plan := newCluster(t, 1), &vfs.Plan{}
	var delay atomic.Int64
	plan.Add(vfs.Fault{Op: vfs.OpSync, Hook: func(vfs.Op, string) { <-time.After(time.Duration(delay.Load())) }})
	c.cfgs[0].FS, c.cfgs[0].tuning.sample = vfs.WithFaults(vfs.OS(), plan), time.Hour
	n := c.run().nodes[0]
	first := n.sample()
	delay.Store(int64(150 * time.Millisecond))
	for range 5 {
		put(t, n, "k", "v")
	}
	d := n.Describe(t.Context())
	first.AgeMs = 30_000
	d.Members[0].Report.Samples = slices.Insert(d.Members[0].Report.Samples, 0, first)
	if found := doctor.Examine([]doctor.Answer{{Description: d}}, nil); found[0].Check != "disk-slow" {
		t.Errorf("%+v", found)
	}
}

func TestDescribeStuckApplyLoop(t *testing.T) {
	t.Parallel()
	c := sampled(newCluster(t, 3)).run()
	n := c.nodes[0]
	free := holdApplyLoop(t, n)
	defer free()
	c.finds(n, "apply-stuck", true, c.tryPut(c.nodes[1]))
	free()
	c.finds(n, "apply-stuck", false)
}

func TestDescribeStuckTransfer(t *testing.T) {
	t.Parallel()
	c, away := behind(t)
	n := sampled(c).start(away)
	c.finds(n, "transfer-stuck", true) // after the first megabyte, the next one waits for 16 s
}

func TestDescribeWrongData(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.cfgs[2].tuning.repair = time.Hour
	n := c.run().nodes[2]
	n.data.Suspect(&replica.Damage{File: n.data.File(), Err: backend.ErrChanged})
	c.finds(c.nodes[0], "member-repairs", true)
	c.stopAll()

	c = newCluster(t, 1)
	const often = 10 * time.Millisecond
	c.cfgs[0].tuning.scrub = scrub.Intervals{Check: often, Scrub: often, Pause: often}
	n = c.run().nodes[0]
	put(t, n, "k", strings.Repeat("some value", 500))
	if err := n.applier.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	changeFile(t, n.data.File().Path(), "some value", "same value")
	c.finds(n, "data-damaged", true)
}

// A member that does not know yet that authentication is on must not pass on what the others report.
func TestDescribeBeforeUsersArrive(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3).run()
	n, other := c.nodes[0], c.nodes[1]
	s, err := rpc.New(rpc.Config{Node: n, Leases: n.Leases(), Hub: n.Hub(), Credentials: n.Access()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	conn := inproc.New(inproc.Options{})
	defer conn.Close()
	s.Register(conn)
	defer holdApplyLoop(t, n)()
	for _, r := range []*requestpb.InternalRaftRequest{
		{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: "root", Options: &authpb.UserAddOptions{NoPassword: true}}},
		{AuthUserGrantRole: &rpcpb.AuthUserGrantRoleRequest{User: "root", Role: "root"}},
		{AuthEnable: &rpcpb.AuthEnableRequest{}},
	} {
		_ = patiently(func() error { _, err := other.ChangeUsers(t.Context(), r); return err }) // a repetition fails
	}
	c.eventually("a refusal", func() error {
		d, err := services.NewDiagnosticsClient(conn).Describe(t.Context(), new(coorddpb.DescribeRequest))
		if status.Code(err) != codes.Unavailable {
			return fmt.Errorf("%v, %w", d, err)
		}
		return nil
	})
}

// holdApplyLoop keeps a member from applying entries until the result is called.
func holdApplyLoop(t *testing.T, n *Node) (free func()) {
	held, release := make(chan struct{}), make(chan struct{})
	go func() {
		_ = n.applier.Do(t.Context(), func(*apply.Machine) error { close(held); <-release; return nil })
	}()
	<-held
	return sync.OnceFunc(func() { close(release) })
}
