//go:build unix

package rebuild

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/vfs"
)

// stoppedMember returns the directory of a member with one write, and its description.
func stoppedMember(t *testing.T) (datadir.Dir, *Source) {
	d := datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}
	putEmbedded(t, d)
	s := must.Get(readDirectory(t.Context(), d))(t)
	s.close()
	return d, s
}

// rebuiltFrom returns the peer info of a serving cluster that has begun with the entries of s up to an index.
func rebuiltFrom(s *Source, index uint64) *peerpb.InfoResponse {
	return &peerpb.InfoResponse{ClusterId: index, Origin: index, Leader: 1, Predecessor: &peerpb.Predecessor{
		Origin:  s.Origin,
		Rebuild: &coorddpb.Rebuild{Index: index, Term: s.Term},
	}}
}

func TestLinksInStagingAreNotFollowed(t *testing.T) {
	other, _ := stoppedMember(t)
	before := filesBelow(t, other.Root)
	for link, target := range map[string]string{"member.new": "", "member.new/LOCK": "created"} {
		d, _ := stoppedMember(t)
		path := filepath.Join(d.Root, link)
		must.OK(t, os.MkdirAll(filepath.Dir(path), 0o700), os.Symlink(filepath.Join(other.Root, target), path))
		_, err := Rebuild(t.Context(), machineAt(d, nil), Options{Force: true})
		if after := filesBelow(t, other.Root); err == nil || !slices.Equal(before, after) {
			t.Errorf("%s: got %v, and the other directory has %q", link, err, after)
		}
	}
}

// The first rebuilt cluster is lost before this member has joined it, and the second one has older data.
func TestSecondRejoinComparesTheKeptFiles(t *testing.T) {
	d, s := stoppedMember(t)
	first := rebuiltFrom(s, s.Index)
	must.Get(Rejoin(t.Context(), machineAt(d, first), RejoinOptions{}))(t)

	// A container may mount the volume at another path.
	moved := datadir.Dir{Root: filepath.Join(t.TempDir(), "moved")}
	must.OK(t, os.Rename(d.Root, moved.Root))
	if _, err := Rejoin(t.Context(), machineAt(moved, rebuiltFrom(s, 2)), RejoinOptions{}); ruleOf(err) != ruleLostWrites {
		t.Errorf("with older data: got %v", err)
	}
	next := rebuiltFrom(&Source{Origin: first.Origin}, 100)
	must.Get(Rejoin(t.Context(), machineAt(moved, next), RejoinOptions{}))(t)
}

func TestFilesOfAnInterruptedRecoverCount(t *testing.T) {
	d, s := stoppedMember(t)
	must.OK(t, os.Rename(d.Member(), d.Old()), os.Mkdir(filepath.Join(d.Root, layout.NewMember), 0o700))
	m := machineAt(d, rebuiltFrom(s, 2))
	m.PeerURLs = s.self().PeerURLs
	if _, err := Rejoin(t.Context(), m, RejoinOptions{DryRun: true}); ruleOf(err) != ruleLostWrites {
		t.Errorf("rejoin: got %v", err)
	}
	m.Addresses = nil
	must.Get(Rebuild(t.Context(), m, Options{Force: true}))(t)
	if putEmbedded(t, d) != 2 {
		t.Error("the rebuilt member lacks the key")
	}
}

// Two machines have rebuilt at once, and the other one has started its member.
func TestRepeatedRebuildSeesAnotherCluster(t *testing.T) {
	d, s := stoppedMember(t)
	must.Get(Rebuild(t.Context(), machineAt(d, nil), Options{Force: true}))(t)
	m := machineAt(d, rebuiltFrom(s, s.Index))
	if plan, err := Rebuild(t.Context(), m, Options{}); ruleOf(err) != ruleRebuilt || plan.Outcome != Planned {
		t.Errorf("got %v, %v", plan.Outcome, err)
	}
	must.Get(Rejoin(t.Context(), m, RejoinOptions{}))(t)
}

// Two machines have rebuilt at once. This one had one more entry, which is no write.
func TestUnusedResultKnowsItsLastWrite(t *testing.T) {
	d := datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}
	RunMember(t, d, func(c *client.Client) {
		put := must.Get(c.Put(t.Context(), "k", "v"))(t)
		must.Get(c.Compact(t.Context(), put.Header.Revision))(t)
	})
	s := must.Get(readDirectory(t.Context(), d))(t)
	s.close()
	write := s.findLastWrite()
	if write >= s.Index || !apply.IsClientWrite(s.entry(write)) {
		t.Fatalf("the last write is entry %d of %d", write, s.Index)
	}
	must.Get(Rebuild(t.Context(), machineAt(d, nil), Options{Force: true}))(t)

	for name, c := range map[string]struct {
		index, term uint64
		refused     bool
	}{
		"with the write":       {write, s.Term, false},
		"from a later leader":  {write, s.Term + 1, false},
		"without the write":    {write - 1, s.Term, true},
		"from an older leader": {write, s.Term - 1, true},
	} {
		cluster := rebuiltFrom(&Source{Origin: s.Origin, Term: c.term}, c.index)
		_, err := Rejoin(t.Context(), machineAt(d, cluster), RejoinOptions{DryRun: true})
		if c.refused && ruleOf(err) != ruleLostWrites || !c.refused && err != nil {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestReadReplicaWithoutItsFilesStaysOne(t *testing.T) {
	urls := []string{"http://replica:1"}
	for name, c := range map[string]struct {
		members     []*rpcpb.Member
		joins, want bool
	}{
		"no role since":            {want: true},
		"has become a voter":       {members: []*rpcpb.Member{{PeerURLs: urls}}},
		"--join without --replica": {joins: true},
	} {
		cluster := rebuiltFrom(dir(1, "1"), 1)
		cluster.Members = c.members
		cluster.Predecessor.Members = []*rpcpb.Member{{PeerURLs: urls, IsLearner: true, IsReplica: true}}
		m := machineAt(datadir.Dir{Root: t.TempDir()}, cluster)
		m.PeerURLs = urls
		m.Joins = c.joins
		if plan := must.Get(Rejoin(t.Context(), m, RejoinOptions{DryRun: true}))(t); plan.Replica != c.want {
			t.Errorf("%s: it becomes a read replica: %t", name, plan.Replica)
		}
	}
}

func TestClusterStartsWhileTheOperatorReadsThePlan(t *testing.T) {
	d, s := stoppedMember(t)
	neighbour := &peerpb.InfoResponse{ClusterId: uint64(s.cluster), Origin: s.Origin}
	elect := func(*Plan) error {
		neighbour.Leader = 1
		return nil
	}
	_, err := Rebuild(t.Context(), machineAt(d, neighbour), Options{Force: true, Confirm: elect})
	if ruleOf(err) != ruleServes || neighbour.Leader == 0 {
		t.Errorf("got %v", err)
	}
}

func TestMemberRunsWithAnotherDirectory(t *testing.T) {
	m := machineAt(datadir.Dir{Root: t.TempDir()}, rebuiltFrom(dir(1, "1"), 1))
	m.PeerURLs = []string{m.Addresses[0].URL}
	if _, err := Rejoin(t.Context(), m, RejoinOptions{Force: true}); ruleOf(err) != ruleRunning {
		t.Errorf("got %v", err)
	}
}

func TestUnmountedSourceIsNotSkipped(t *testing.T) {
	d, _ := stoppedMember(t)
	o := Options{Force: true, From: []datadir.Dir{{Root: t.TempDir()}}}
	if _, err := Rebuild(t.Context(), machineAt(d, nil), o); err == nil || !strings.Contains(err.Error(), "mount") {
		t.Errorf("got %v", err)
	}
}

// All writes were in a WAL that is lost.
func TestDataFileWithoutKeys(t *testing.T) {
	for name, harm := range map[string]func(segment string) error{
		"damaged WAL": func(segment string) error {
			return os.WriteFile(segment, []byte(strings.Repeat("damaged", 1000)), 0o600)
		},
		"missing WAL": os.Remove,
	} {
		t.Run(name, func(t *testing.T) {
			d := datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}
			RunMember(t, d, func(*client.Client) {})
			unused := must.Get(os.ReadFile(d.Data()))(t)
			putEmbedded(t, d)
			must.OK(t, os.WriteFile(d.Data(), unused, 0o600))
			for _, segment := range must.Get(filepath.Glob(filepath.Join(d.WALDir(), "*.wal")))(t) {
				must.OK(t, harm(segment))
			}
			m := machineAt(d, nil)
			m.PeerURLs = []string{"http://here:1"}

			_, err := Rebuild(t.Context(), m, Options{Force: true})
			if ruleOf(err) != ruleUnusable || !strings.Contains(err.Error(), "EMPTY") {
				t.Errorf("without a choice: got %v", err)
			}
			for _, dryRun := range []bool{true, false} {
				if _, err := Rebuild(t.Context(), m, Options{Use: d.Root, DryRun: dryRun}); ruleOf(err) != ruleNoData {
					t.Fatalf("with a choice, dry run %t: got %v", dryRun, err)
				}
			}
			plan := must.Get(Rebuild(t.Context(), m, Options{Use: d.Root, Force: true}))(t)
			if len(plan.Overridden) != 1 || !strings.Contains(plan.Overridden[0], "has no keys") {
				t.Errorf("the plan overrides %q", plan.Overridden)
			}
		})
	}
}

// Only the replay shows that the write in this WAL has created no key.
func TestNewReasonToRefuseNeedsConfirmation(t *testing.T) {
	d := datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}
	RunMember(t, d, func(c *client.Client) { must.Get(c.Delete(t.Context(), "missing"))(t) })
	before := filesBelow(t, d.Snap())

	declined := errors.New("declined")
	questions := 0
	confirm := func(p *Plan) error {
		questions++
		if strings.Contains(strings.Join(p.Overridden, "\n"), "has no keys") {
			return declined
		}
		return nil
	}
	_, err := Rebuild(t.Context(), machineAt(d, nil), Options{Use: d.Root, Force: true, Confirm: confirm})
	if !errors.Is(err, declined) || questions != 2 {
		t.Errorf("got %v after %d questions", err, questions)
	}
	if after := filesBelow(t, d.Snap()); !slices.Equal(before, after) {
		t.Errorf("the files have changed from %q to %q", before, after)
	}
}

func TestCopyDoesNotLookNewer(t *testing.T) {
	d, s := stoppedMember(t)
	copied := time.Now().Add(time.Hour)
	must.OK(t, os.Chtimes(d.Data(), copied, copied))
	got := must.Get(readDirectory(t.Context(), d))(t)
	defer got.close()
	if !got.Time.Equal(s.Time) {
		t.Errorf("the time has changed from %v to %v", s.Time, got.Time)
	}
}

func TestWALInTheDataDirectory(t *testing.T) {
	root := t.TempDir()
	d := datadir.Dir{Root: root, WAL: root}
	putEmbedded(t, d)
	_, err := Rebuild(t.Context(), machineAt(d, nil), Options{Force: true})
	if err == nil || !strings.Contains(err.Error(), "--wal-dir") || putEmbedded(t, d) != 2 {
		t.Errorf("got %v", err)
	}
}

func TestMissingSourceIsNoObjectOfTheArchive(t *testing.T) {
	d, _ := stoppedMember(t)
	_, err := Rebuild(t.Context(), machineAt(d, nil), Options{Use: filepath.Join(t.TempDir(), "missing.db")})
	if err == nil || archive.Vanished(err) || !strings.Contains(err.Error(), "correct the path") {
		t.Errorf("got %v", err)
	}
}
