//go:build unix

package rebuild

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
)

// withDamagedWrite returns a member with three writes, of which its data file has the first. One of them, counted
// from 0, is damaged in the WAL. intact describes the member before that.
func withDamagedWrite(t *testing.T, n int) (d datadir.Dir, intact *Source) {
	d, _ = stoppedMember(t)
	early := must.Get(os.ReadFile(d.Data()))(t)
	putEmbedded(t, d)
	putEmbedded(t, d)
	must.OK(t, os.WriteFile(d.Data(), early, 0o600))
	intact = must.Get(readDirectory(t.Context(), d))(t)
	intact.close()

	path := must.Get(filepath.Glob(filepath.Join(d.WALDir(), "*.wal")))(t)[0]
	segment := must.Get(os.ReadFile(path))(t)
	// The marks at the ends of sectors may interrupt a request.
	var content []byte
	for i := 0; i < len(segment); i += 512 {
		content = append(content, segment[i:i+511]...)
	}
	at := -1
	for range n + 1 {
		at += 1 + bytes.Index(content[at+1:], []byte("\x0a\x01k\x12\x01v"))
	}
	segment[at+at/511] ^= 1
	must.OK(t, os.WriteFile(path, segment, 0o600))
	return d, intact
}

func TestDamagedRecordThatTheDataFileHas(t *testing.T) {
	d, intact := withDamagedWrite(t, 0)
	s := must.Get(readDirectory(t.Context(), d))(t)
	s.close()
	if text := s.describe([]*Source{s}).Relation; s.Index != intact.Index || !strings.Contains(text, "WAL is damaged") {
		t.Fatalf("got %q with the problem %q, want entry %d", text, s.Problem, intact.Index)
	}

	dry := RejoinOptions{DryRun: true}
	must.Get(Rejoin(t.Context(), machineAt(d, rebuiltFrom(s, s.Index)), dry))(t)
	if _, err := Rejoin(t.Context(), machineAt(d, rebuiltFrom(s, s.applied)), dry); ruleOf(err) != ruleLostWrites {
		t.Errorf("rejoin with a cluster that has only the data file: got %v", err)
	}
	same := &peerpb.InfoResponse{ClusterId: uint64(s.cluster), Origin: s.Origin, Leader: 1}
	same.Members = []*rpcpb.Member{{ID: uint64(s.id)}}
	cluster := []peer{{peerInfo: same, serves: true}}
	if a, _ := admit(intact, nil, cluster, false); !a.member {
		t.Error("the intact files are not those of a member")
	}
	if a, _ := admit(s, nil, cluster, false); a.member {
		t.Error("rejoin leaves a member that cannot start as it is")
	}

	// The only voter would be a quorum if it could start.
	must.Get(Rebuild(t.Context(), machineAt(d, nil), Options{}))(t)
	if version := putEmbedded(t, d); version != 4 {
		t.Errorf("the fourth write has version %d", version)
	}
}

func TestDamagedRecordThatTheDataFileLacks(t *testing.T) {
	d, _ := withDamagedWrite(t, 1)
	if _, err := Rebuild(t.Context(), machineAt(d, nil), Options{Force: true}); ruleOf(err) != ruleUnusable {
		t.Errorf("got %v", err)
	}
}

// The command member remove --missing adds a member and removes it. After a crash, only the WAL may have both.
func TestRemovalThatOnlyTheWALHas(t *testing.T) {
	d, _ := stoppedMember(t)
	s := must.Get(readDirectory(t.Context(), d))(t)
	defer s.close()
	b := must.Get(backend.Open(s.data, backend.Options{ReadOnly: true, TablesOnly: true}))(t)
	defer b.Close()
	standIn := member.Member{ID: 7, PeerURLs: []string{"http://missing:1"}, IsLearner: true}
	var pending []*raftpb.Entry
	for _, cc := range []*raftpb.ConfChange{member.NewAdd(member.Request{}, standIn, 1), member.NewRemove(member.Request{}, 7)} {
		pending = append(pending, &raftpb.Entry{
			Index: new(s.Index + 1 + uint64(len(pending))),
			Type:  raftpb.EntryConfChange.Enum(),
			Data:  must.Get(proto.Marshal(cc))(t),
		})
	}
	s.readMembers(&apply.Machine{Members: must.Get(member.Open(b))(t)}, pending)
	if !slices.Equal(s.removed, []member.ID{7}) || len(s.members) != 1 || len(s.electors) != 2 {
		t.Errorf("removed %v, members %v, electors %v", s.removed, s.members, s.electors)
	}
}

// A first start that ends before the WAL exists leaves the same data file as a new member whose WAL is not mounted.
func TestOnlyAnInterruptedFirstStartIsEmptyWithoutAWAL(t *testing.T) {
	testenv.SkipLong(t)
	joiner := datadir.New{Self: 1, Cluster: 2, Members: []member.Member{{ID: 1, PeerURLs: []string{"http://127.0.0.1:1"}}}}
	withoutWAL := func(n datadir.New) datadir.Dir {
		d := datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}
		must.OK(t, d.Make())
		must.OK(t, must.Get(d.Create(n, datadir.Options{}))(t).Close(), os.RemoveAll(d.WALDir()))
		return d
	}
	half := withoutWAL(joiner)
	unused := must.Get(os.ReadFile(half.Data()))(t)

	truncated := withoutWAL(joiner)
	must.OK(t, os.Truncate(truncated.Data(), 0))

	founder := datadir.Founder(1, joiner.Members)
	founder.Fill = func(path string) error { return os.WriteFile(path, unused, 0o600) }
	keyless := withoutWAL(founder)

	waiting := withoutWAL(joiner)
	defer must.Get(waiting.Lock())(t).Close()

	// The WAL of a running member is elsewhere, and its release writes no record.
	inUse := withoutWAL(joiner)
	defer must.Get(inUse.Lock())(t).Close()
	defer must.Get(apply.Open(inUse.Data(), apply.Options{}))(t).Close()

	lagging, _ := stoppedMember(t)
	must.OK(t, os.WriteFile(lagging.Data(), unused, 0o600), os.RemoveAll(lagging.WALDir()))

	withoutRecord, _ := stoppedMember(t)
	must.OK(t, os.Remove(filepath.Join(withoutRecord.Member(), layout.Standing)), os.RemoveAll(withoutRecord.WALDir()))

	for name, d := range map[string]datadir.Dir{
		"half":             half,
		"waiting":          waiting,
		"in use":           inUse,
		"truncated":        truncated,
		"restored":         keyless,
		"lagging":          lagging,
		"without a record": withoutRecord,
	} {
		s := must.Get(readDirectory(t.Context(), d))(t)
		s.close()
		if want := d == half || d == waiting; s.Empty != want || s.noWAL == want {
			t.Errorf("%s: empty %t, without a WAL %t", name, s.Empty, s.noWAL)
		}
	}
}
