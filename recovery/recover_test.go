package recovery

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
)

// The addresses do not answer: port 1 of loopback is closed.
const cluster = "m1=http://127.0.0.1:1,m2=http://127.0.0.2:1,m3=http://127.0.0.3:1"

// founding returns the description of a founding member, without data.
func founding(t *testing.T, name string) datadir.New {
	t.Helper()
	members, err := member.ParseInitialCluster(cluster, "token")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range members {
		if m.Name == name {
			return datadir.Founder(m.ID, members)
		}
	}
	t.Fatalf("no member %s", name)
	return datadir.New{}
}

// stopped creates a stopped member with the id self, whose log has the given entries. Only the first
// committed ones are known to be committed.
func stopped(t *testing.T, self member.ID, committed uint64, entries ...*raftpb.Entry) datadir.Dir {
	t.Helper()
	d := datadir.Dir{Root: t.TempDir()}
	n := founding(t, "m1")
	n.Self = self
	if err := d.Make(); err != nil {
		t.Fatal(err)
	}
	log, err := d.Create(n, datadir.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for i, e := range entries {
		e.Index = new(uint64(i + 2))
	}
	hs := &raftpb.HardState{Term: new(uint64(9)), Vote: new(uint64(1)), Commit: new(committed + 1)}
	if err := errors.Join(log.Append(hs, entries, true), log.Close()); err != nil {
		t.Fatal(err)
	}
	return d
}

func put(t *testing.T, term uint64, value string) *raftpb.Entry {
	t.Helper()
	r := requestpb.InternalRaftRequest{Put: &rpcpb.PutRequest{Key: []byte("k"), Value: []byte(value)}}
	data, err := r.MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	return &raftpb.Entry{Term: &term, Type: raftpb.EntryNormal.Enum(), Data: data}
}

func change(t *testing.T, term uint64, cc *raftpb.ConfChange) *raftpb.Entry {
	t.Helper()
	data, err := proto.Marshal(cc)
	if err != nil {
		t.Fatal(err)
	}
	return &raftpb.Entry{Term: &term, Type: raftpb.EntryConfChange.Enum(), Data: data}
}

// row returns the row of the key k in a data directory.
func row(t *testing.T, d datadir.Dir) (row string) {
	t.Helper()
	m, err := apply.Open(d.Data(), apply.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close() // it was only read, so an error loses nothing
	_, err = m.KV.Range([]byte("k"), nil, mvcc.RangeOptions{}, func(b []byte) error {
		row = string(b)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return row
}

// The log with the highest last term is used, although another one is longer.
func TestNewestLog(t *testing.T) {
	id := func(name string) member.ID { return founding(t, name).Self }
	long := stopped(t, id("m1"), 1, put(t, 2, "a"), put(t, 2, "b"), put(t, 2, "c"), put(t, 2, "old leader"))
	short := stopped(t, id("m2"), 1, put(t, 2, "a"), put(t, 3, "new leader"))
	c := Recovery{To: long, From: []datadir.Dir{short}}
	if _, _, err := c.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "can have a quorum again") {
		t.Fatal(err)
	}
	c.Force = true
	r, self, err := c.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if r.From != short.Root || r.Index != 3 || r.Term != 3 || r.Uncertain != 1 || len(r.Absent) != 1 || !r.Complete() {
		t.Errorf("%+v, %+v", r, self)
	}
	if self.PeerURLs[0] != "http://127.0.0.1:1" || self.ID == id("m1") {
		t.Errorf("the new member is %+v", self)
	}
	if got := row(t, long); !strings.Contains(got, "new leader") {
		t.Errorf("row %q", got)
	}
}

// Members without a vote, and removed ones, do not count for a quorum.
func TestOtherMembers(t *testing.T) {
	m1, m3 := founding(t, "m1").Self, founding(t, "m3").Self
	learner := member.Member{ID: 77, PeerURLs: []string{"http://127.0.0.4:1"}, IsLearner: true}
	request := member.Request{Proposer: m1, ID: 1}
	add, remove := member.NewAdd(request, learner, 1), member.NewRemove(request, m3)

	c := Recovery{To: stopped(t, 77, 1, put(t, 2, "v"), change(t, 2, add))}
	r, self, err := c.Run(t.Context())
	if err != nil || len(r.Voters) != 3 || len(r.Absent) != 3 || self.PeerURLs[0] != learner.PeerURLs[0] {
		t.Errorf("a learner: %+v %+v %v", r, self, err)
	}
	c = Recovery{To: stopped(t, m3, 1, put(t, 2, "v"), change(t, 2, remove))}
	if _, _, err := c.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "was removed") {
		t.Errorf("a removed member: %v", err)
	}
}

// Data that are known to be wrong are used only with Force.
func TestWrongData(t *testing.T) {
	m1 := founding(t, "m1").Self
	alarm, err := (&requestpb.InternalRaftRequest{Divergence: &requestpb.DivergenceRequest{Member: uint64(m1), Until: 2}}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	named := &raftpb.Entry{Term: new(uint64(2)), Type: raftpb.EntryNormal.Enum(), Data: alarm}
	changed := stopped(t, m1, 1, put(t, 2, "v"))
	data, err := os.ReadFile(changed.Data())
	if err != nil {
		t.Fatal(err)
	}
	other := bytes.ReplaceAll(data, []byte("http://127.0.0.3:1"), []byte("http://127.0.0.9:1"))
	if err := os.WriteFile(changed.Data(), other, 0o600); err != nil || bytes.Equal(data, other) {
		t.Fatalf("the data file was not changed: %v", err)
	}
	for want, d := range map[string]datadir.Dir{"alarm CORRUPT": stopped(t, m1, 1, put(t, 2, "v"), named), "have changed": changed} {
		c := Recovery{To: d}
		if _, _, err := c.Run(t.Context()); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "--force") {
			t.Errorf("%s: %v", want, err)
		}
		c.Force = true
		if _, _, err := c.Run(t.Context()); err != nil {
			t.Errorf("%s, with force: %v", want, err)
		}
		m, err := apply.Open(d.Data(), apply.Options{Backend: backend.Options{Member: 1}})
		if err != nil || m.Close() != nil {
			t.Errorf("%s: the new member does not accept its data: %v", want, err)
		}
	}
}

// A damaged WAL is refused, and nothing changes.
func TestDamagedWAL(t *testing.T) {
	d := stopped(t, founding(t, "m1").Self, 1, put(t, 2, "a"), put(t, 2, strings.Repeat("x", 2000)))
	files, _ := filepath.Glob(filepath.Join(d.WALDir(), "*.wal"))
	data, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	data[1500] ^= 1
	if err := os.WriteFile(files[0], data, 0o600); err != nil {
		t.Fatal(err)
	}
	_, _, err = (&Recovery{To: d}).Run(t.Context())
	if err == nil || !strings.Contains(err.Error(), "snapshot restore") || !strings.Contains(err.Error(), files[0]) {
		t.Error(err)
	}
	if _, err := os.Stat(d.Old()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the old files were moved: %v", err)
	}
}

// The held segments of the member that is replaced are deleted. Other members are only read.
func TestHeldSegmentsMakeRoom(t *testing.T) {
	to := stopped(t, founding(t, "m1").Self, 1, put(t, 2, "v"))
	from := stopped(t, founding(t, "m2").Self, 1, put(t, 2, "v"))
	for _, d := range []datadir.Dir{to, from} {
		for _, name := range []string{"0000000000000000.held", "held.index"} {
			if err := os.WriteFile(filepath.Join(d.WALDir(), name), []byte("x"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	c := Recovery{To: to, From: []datadir.Dir{from}, Force: true}
	if _, _, err := c.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]int{filepath.Join(to.Old(), "wal"): 0, from.WALDir(): 2} {
		all, _ := filepath.Glob(filepath.Join(dir, "*"))
		if held, _ := filepath.Glob(filepath.Join(dir, "*held*")); len(held) != want || len(all) == want {
			t.Errorf("%s has %s, want a WAL and %d held files", dir, all, want)
		}
	}
}
