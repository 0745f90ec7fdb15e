package recovery

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

const keepsSessions = "the data have sessions"

// withLocks returns a cluster with the lock short of a session, and with a lease of 30 days that has the lock long, the
// claim of a job, and data.
func withLocks(t *testing.T, size int) *cluster.Cluster {
	all := cluster.New(t, size)
	c := dial(t, all.Members[0])
	must.Get(c.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: 0x1f, TTL: 600}))(t)
	must.Get(c.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: 0x2f, TTL: 30 * 24 * 3600}))(t)
	for _, put := range []*pb.PutRequest{
		{Key: []byte("short/1f"), Lease: 0x1f},
		{Key: []byte("long/2f"), Lease: 0x2f},
		{Key: []byte("q/claims/1"), Lease: 0x2f},
		{Key: []byte("data"), Value: []byte("text"), Lease: 0x2f},
	} {
		must.Get(c.Put(t.Context(), put))(t)
	}
	return all
}

// A rebuild names the lock that outlasts it, with a command that frees only that lock, and the claim that stays.
func TestRebuildNamesLongLocks(t *testing.T) {
	t.Parallel()
	m := withLocks(t, 1).Members[0]
	m.Stop()
	settings := append([]string{"--force", "--"}, founder(m)...)
	preview := run(t, append([]string{"rebuild", "--dry-run"}, settings...)...)
	result := run(t, append([]string{"rebuild", "--yes", "--on", m.Name}, settings...)...)
	for _, out := range []string{preview, result} {
		if !strings.Contains(out, "  long/") || !strings.Contains(out, "  q/claims/1") || strings.Contains(out, "short/") {
			t.Errorf("the plan should name the long lock and the claim:\n%s", out)
		}
	}
	free := regexp.MustCompile(`coordd (lease revoke [0-9a-f]{16})`).FindStringSubmatch(result)
	if free == nil {
		t.Fatalf("no command frees the lock:\n%s", result)
	}
	m.Restart(t)
	run(t, append(strings.Fields(free[1]), "--endpoints", m.ClientURL)...)
	keys := strings.Fields(run(t, "get", "", "--prefix", "--keys-only", "--endpoints", m.ClientURL))
	if len(keys) != 3 || !slices.Equal(keys[:2], []string{"data", "q/claims/1"}) || keys[2] == "short/1f" {
		t.Errorf("the keys are %q, want the data, the claim and the renamed short lock", keys)
	}
	run(t, "lease", "keep-alive", "--once", "2f", "--endpoints", m.ClientURL)
}

// The restore of a snapshot names the lock that outlasts it, as a rebuild does.
func TestRestoreNamesLongLocks(t *testing.T) {
	t.Parallel()
	snapshot := save(t, withLocks(t, 1).Members[0])
	m := cluster.NewMember(t, "new")
	r := cluster.Run(t, limit, append([]string{"snapshot", "restore", snapshot}, founder(m)...)...)
	free := regexp.MustCompile(`coordd (lease revoke [0-9a-f]{16})`).FindAllStringSubmatch(r.Stderr, -1)
	if r.Code != 0 || len(free) != 1 || strings.Contains(r.Stderr, keepsSessions) {
		t.Fatalf("one command should free the lock: %+v", r)
	}
	m.Restart(t)
	run(t, append(strings.Fields(free[0][1]), "--endpoints", m.ClientURL)...)
	keys := strings.Fields(run(t, "get", "", "--prefix", "--keys-only", "--endpoints", m.ClientURL))
	if len(keys) != 3 || !slices.Equal(keys[:2], []string{"data", "q/claims/1"}) || keys[2] == "short/1f" {
		t.Errorf("the keys are %q, want the data, the claim and the renamed short lock", keys)
	}
}

// Each command that keeps the sessions warns of them, and no command warns of data without any.
func TestKeptSessionsCauseWarning(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for _, hasSessions := range []bool{true, false} {
		all := withLocks(t, 2)
		source := all.Members[0]
		if !hasSessions {
			run(t, "lease", "revoke", "1f", "--endpoints", source.ClientURL)
			run(t, "del", "long/2f", "--endpoints", source.ClientURL)
		}
		snapshot := save(t, source)
		term := must.Get(dial(t, source).Status(t.Context(), new(pb.StatusRequest)))(t).RaftTerm
		all.Kill()
		for _, command := range [][]string{
			{"snapshot", "restore", snapshot, "--keep-leases"},
			{"snapshot", "restore", snapshot, "--keep-revisions"},
			{"rebuild", "--keep-leases", "--force", "--use", snapshot, "--yes", "--on", "new", "--"},
		} {
			m := cluster.NewMember(t, "new")
			r := cluster.Run(t, limit, append(command, founder(m)...)...)
			if r.Code != 0 || strings.Contains(r.Stderr, keepsSessions) != hasSessions {
				t.Fatalf("%s, with sessions %t: %+v", command[0], hasSessions, r)
			}
			if hasSessions {
				m.Restart(t)
				run(t, "lease", "keep-alive", "--once", "1f", "--endpoints", m.ClientURL)
				m.Kill()
			}
		}
		source.Use(cluster.Program(t), "--force-new-cluster")
		source.Restart(t)
		if ended := strings.Contains(source.WholeLog(), "ended the sessions"); ended != hasSessions {
			t.Errorf("--force-new-cluster, with sessions %t: ended is %t", hasSessions, ended)
		}
		// The cluster keeps its id, and the lost member may have had a higher term.
		if forced := must.Get(dial(t, source).Status(t.Context(), new(pb.StatusRequest)))(t).RaftTerm; forced < term+1000 {
			t.Errorf("--force-new-cluster has raised the term only from %d to %d", term, forced)
		}
	}
}

// Two restores of one snapshot have the same cluster id, so the second must not begin with a lower term.
func TestRepeatedRestoreRaisesTerm(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	snapshot := save(t, withLocks(t, 1).Members[0])
	for _, flags := range [][]string{nil, {"--keep-revisions"}} {
		m := cluster.NewMember(t, "new")
		restore := func() {
			must.OK(t, os.RemoveAll(m.Dir))
			run(t, slices.Concat([]string{"snapshot", "restore", snapshot}, flags, founder(m))...)
			m.Restart(t)
		}
		header := func() *pb.ResponseHeader {
			return must.Get(dial(t, m).Range(t.Context(), &pb.RangeRequest{Key: []byte("data")}))(t).Header
		}
		restore()
		m.Stop()
		m.Restart(t)
		first := header()
		m.Stop()
		restore()
		if second := header(); second.ClusterId != first.ClusterId || second.RaftTerm < first.RaftTerm {
			t.Errorf("%v: the first cluster has ended with %v, and the second begins with %v", flags, first, second)
		}
	}
}
